package status

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file estimates when quarantined stores will vote again. A store reports only the rest of its quarantine period,
// but the client that ends the quarantine ([core.Recovery]) also depends on the other stores. For example, the period of
// A has elapsed, but B is down and may have issued higher tokens, so A waits for up to another MaxTTL. Conversely, stores
// that were never used need not wait at all.

// RecordReader is the part of a store that reports its quarantine.
type RecordReader interface {
	fanout.Store
	HasRecord() bool // it supports ReadStep
	HasSets() bool   // it supports ReadSets
	ReadStep(ctx context.Context, r core.Request) (core.Response, error)
	ReadSets(ctx context.Context, r core.Request) (core.Response, error)
}

// ReadQuarantines sets the remaining time of each quarantined store in states. It marks the stores
// whose record could not be read as failed, and returns their errors by leaf.
func (e Evaluator) ReadQuarantines(ctx context.Context, r core.Request, store func(leaf int) RecordReader, states []Store) map[int]error {
	inUse := false
	var leaves []int
	var stores []RecordReader
	for i, s := range states {
		if s.Quarantine {
			leaves, stores = append(leaves, i), append(stores, store(i))
		}
		inUse = inUse || (!s.Failed && !s.Quarantine)
	}
	replies := fanout.All(ctx, r.Limit, stores, func(ctx context.Context, s RecordReader) (core.Response, error) {
		return e.readQuarantine(ctx, r, s, inUse)
	})
	errs, overdue := map[int]error{}, map[int]time.Duration{}
	for n, reply := range replies {
		i, a := leaves[n], reply.Value
		states[i].Quarantine, states[i].QuarantineLeft = a.Step.Quarantine != "", a.Left
		if reply.Err != nil {
			states[i], errs[i] = Store{Failed: true, Mismatch: stores[n].Outcome(reply.Err) == core.Mismatch}, reply.Err
		} else if states[i].Quarantine && a.Left == 0 {
			overdue[i] = a.Step.Overdue
		}
	}
	if !e.Set.Nested() { // each nested set has a separate rule
		e.addStuckTime(states, overdue)
		e.skipUnused(states)
	}
	return errs
}

// readQuarantine reads the record of a quarantined store. ReadStep would bind an empty store to
// this set, which may be misconfigured. So unless another store shows that the set is in use, an
// empty store is left alone and its quarantine starts with the first acquisition.
func (e Evaluator) readQuarantine(ctx context.Context, r core.Request, s RecordReader, inUse bool) (core.Response, error) {
	unknown := core.Response{Step: core.StepReading{Quarantine: "not begun"}, Left: e.MaxTTL}
	if s.HasSets() && !inUse {
		if a, err := s.ReadSets(ctx, r); err != nil || a.Sets.IsEmpty() {
			return unknown, err
		}
	}
	if s.HasRecord() {
		return s.ReadStep(ctx, r)
	}
	return unknown, nil
}

// addStuckTime accounts for elapsed quarantines that cannot end yet. overdue holds the time since each elapsed.
func (e Evaluator) addStuckTime(states []Store, overdue map[int]time.Duration) {
	voting := core.MaskOf(states, func(s Store) bool { return !s.Failed && !s.Quarantine })
	failed := core.MaskOf(states, func(s Store) bool { return s.Failed })
	for i, since := range overdue {
		switch {
		case e.Set.Rule.Met(voting): // the quarantine can end now
		case slices.ContainsFunc(states, func(s Store) bool { return s.Mismatch }): // clients of another set may hold locks
			states[i].QuarantineLeft = e.MaxTTL // at least
		case e.Set.Rule.Met(voting | failed): // an unresponsive store may have issued higher tokens
			states[i].QuarantineLeft = max(e.MaxTTL-since, 0)
		}
	}
}

// skipUnused sets the remaining time to 0 if the stores were never used, because the next acquisition then ends
// their quarantines.
func (e Evaluator) skipUnused(states []Store) {
	// Clients of another set may also have used the remaining stores. Any other failure provides no evidence.
	mayShowUse := func(s Store) bool { return s.Mismatch || (!s.Failed && !s.Unused) }
	unused := core.MaskOf(states, func(s Store) bool { return !s.Failed && s.Unused })
	if e.TrustsUnused && !slices.ContainsFunc(states, mayShowUse) && e.Set.Rule.Met(unused) {
		for i := range unused.All() {
			states[i].QuarantineLeft = 0
		}
	}
}

// QuarantinesMayEnd reports whether an inspection should end an elapsed quarantine, which is necessary
// before the store's values can be restored. A set that was never used is left untouched.
func (e Evaluator) QuarantinesMayEnd(states []Store) bool {
	someVote := slices.ContainsFunc(states, func(s Store) bool { return !s.Failed && !s.Quarantine })
	mayEnd := func(s Store) bool {
		elapsed := s.Quarantine && s.QuarantineLeft == 0
		return elapsed && (someVote || !s.Unused)
	}
	return slices.ContainsFunc(states, mayEnd) && e.Set.IsQuorum(func(i int) bool { return !states[i].Failed })
}

// CountQuarantined returns the number of quarantined stores.
func CountQuarantined(states []Store) (n int) {
	for _, s := range states {
		if s.Quarantine {
			n++
		}
	}
	return n
}
