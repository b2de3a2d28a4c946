package core_test

import (
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// sendFunc executes a request in a store.
type sendFunc func(store int, r core.Request) core.Response

// performWork does the work for which a change is waiting, in one instant. It sends the requests of
// package membership that concern a store's record. There are no values to copy or to write.
func performWork(c *core.SetChange, cfg *core.SetChangeConfig, now clock.Instant, send sendFunc) {
	work, stores := c.Work()
	if work == core.WorkNone {
		return
	}
	succeeded := stores
	for i, m := range c.Responses() {
		if stores.Has(i) && (work == core.WorkInit && !initAdded(cfg, i, send) || work == core.WorkReadmit && !readmit(cfg, i, m.Sets, send)) {
			succeeded = succeeded.Without(i)
		}
	}
	c.WorkDone(now, succeeded)
}

// initAdded ends the quarantine of an added store, provided that the old set is still served.
func initAdded(cfg *core.SetChangeConfig, store int, send sendFunc) bool {
	r := core.Request{Verb: core.ReadStep, MaxTTL: cfg.Request.MaxTTL, Set: cfg.Joint}
	a := send(store, r)
	var serving core.Mask
	for i := range cfg.Old.N() {
		if send(i, core.Request{Verb: core.ReadSets}).Sets.Has(cfg.From) {
			serving = serving.With(i)
		}
	}
	if a.Outcome != core.Granted || !cfg.Old.Met(serving) {
		return false
	}
	r.Verb, r.Raise = core.Raise, core.RaiseRequest{Quarantine: a.Step.Quarantine, Step: a.Step.Step, Fresh: true}
	return a.Step.Quarantine == "" || send(store, r).Outcome == core.Granted
}

// readmit makes a store serve the joint set after a new quarantine.
func readmit(cfg *core.SetChangeConfig, store int, outdated core.Fingerprints, send sendFunc) bool {
	r := core.Request{MaxTTL: cfg.Request.MaxTTL, Set: core.Readmitting(cfg.Joint)}
	serve := func(from, to core.Fingerprints) bool {
		r.Verb, r.Serve = core.Serve, &core.ServeRequest{From: from, To: to}
		return send(store, r).Outcome == core.Granted
	}
	between := core.FingerprintsOf(r.Set)
	if !serve(outdated, between) {
		return false
	}
	r.Verb = core.ReadStep
	a := send(store, r)
	r.Verb, r.Raise = core.Raise, core.RaiseRequest{Quarantine: a.Step.Quarantine, Forgotten: true}
	return send(store, r).Outcome == core.Granted && serve(between, core.FingerprintsOf(cfg.Joint))
}
