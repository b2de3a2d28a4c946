package core_test

import (
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// This file has the state of the search in set_change_search_test.go, and its invariant.

const (
	worldTick    = time.Second   // every pause of a change is a multiple of this
	worldTTL     = 4 * worldTick // the MaxTTL of both sets
	reverseJoint = 0xd           // the joint set of the reversal
)

// changeWorld is one state of the stores, the commands and the network. A copy shares the elements of
// commands and delayed, which are therefore replaced and never modified.
type changeWorld struct {
	now      clock.Instant
	stores   [4]worldStore
	sides    [2]worldSide // the old and the new set
	commands []*command
	delayed  []core.Call // updates that may still arrive
	spent    changeBudget
}

// changeBudget counts the events that a scope limits.
type changeBudget struct {
	runs, faults int
	undone       bool // an abandon or a reversal has begun
}

type worldStore struct {
	model.Store       // it has no keys, so it can be copied
	retired     uint8 // the sets that it records as retired; see retiredBit
}

func retiredBit(set uint64) uint8 { return 1 << (set - from) }

// worldSide is the history of the old or the new set. It stands for all clients of that set.
type worldSide struct {
	granted [4]clock.Instant // when each store could last grant a vote
	stayed  core.Mask        // stores that have served the set ever since it was last in use
	revived core.Mask        // stores that lost their data, and that a client has bound to the set since it was last in use
}

var sideSets = [2]uint64{from, to}

// commandKind is what an operator has asked for.
type commandKind uint8

const (
	commandChange commandKind = iota
	commandAbandon
	commandReversal
)

// command is a process that runs a change.
type command struct {
	kind      commandKind
	cfg       *core.SetChangeConfig
	machine   *core.SetChange
	cutOff    core.Mask // the stores that it cannot reach
	suspended bool
	calls     []core.Call     // of the current task
	responses []core.Response // to the first calls, if they were executed before a suspension
}

func (w *changeWorld) time() model.Time {
	return model.Time(1_780_000_000_000_000 + int64(w.now)/1000)
}

// send executes a request of a command. Like the transport of package membership, it adds the retirement
// record to the response to a survey, and the quarantine to that of an abandon.
func (w *changeWorld) send(c *command, store int, r core.Request) core.Response {
	if c.cutOff.Has(store) {
		return core.Response{Outcome: core.Unknown}
	}
	s := &w.stores[store]
	a := s.Apply(r, w.time())
	if r.Verb == core.ReadSets {
		query, needed := c.cfg.RetirementQueryFor(a.Sets)
		a.Retired = needed && s.retired&retiredBit(query.About) != 0
		if c.kind == commandAbandon && (a.Sets.Has(from) || a.Sets.Has(joint)) {
			a.Step.Quarantine = s.Record.Quarantine()
		}
	}
	return a
}

// work performs the work of a command. The retirement records are the only values.
func (w *changeWorld) work(c *command) {
	work, stores := c.machine.Work()
	var records uint8
	switch {
	case work == core.WorkInit, work == core.WorkCopy:
		for i := range w.stores {
			if (c.cfg.OldStores & c.machine.Usable()).Has(i) {
				records |= w.stores[i].retired
			}
		}
	case work == core.WorkRetire && c.kind != commandAbandon:
		records = retiredBit(c.cfg.From) | retiredBit(c.cfg.Joint)
	}
	for i := range w.stores {
		if stores.Has(i) {
			w.stores[i].retired |= records
		}
	}
	performWork(c.machine, c.cfg, w.now, func(store int, r core.Request) core.Response { return w.send(c, store, r) })
}

// tick advances the time. Every quarantine ends as early as it can, as if clients were waiting for that.
func (w *changeWorld) tick() {
	w.now = w.now.Add(worldTick)
	for i := range w.stores {
		if r := &w.stores[i].Record; r.Standing == model.Quarantined && r.End <= w.time() {
			raise := core.RaiseRequest{Quarantine: r.Quarantine(), Step: r.Step}
			w.stores[i].Apply(core.Request{Verb: core.Raise, Set: r.Serves[0], MaxTTL: worldTTL, Raise: raise}, w.time())
		}
	}
}

// serving returns the stores that are bound to a set.
func (w *changeWorld) serving(set uint64) (stores core.Mask) {
	for i := range w.stores {
		if w.stores[i].Record.Sets().Has(set) {
			stores = stores.With(i)
		}
	}
	return stores
}

// verdict is the result of checking a state.
type verdict uint8

const (
	stateSafe     verdict = iota
	stateExcluded         // erased stores complete a quorum of the set that is not in use, which assumption A12 rules out
	stateUnsafe
)

// check updates the history of both sets and checks the invariant: leases of the old and the new set are
// never valid together. A lease may be valid if each store of a quorum could grant a vote less than MaxTTL
// ago. In particular, one set has a quorum only if no lease of the other can still be valid.
func (w *changeWorld) check(rules [2]*core.Rule) verdict {
	var leased, revived [2]bool
	for n, rule := range rules {
		side, serving := &w.sides[n], w.serving(sideSets[n])
		side.stayed, side.revived = side.stayed&serving, side.revived&serving
		if rule.Met(serving &^ side.revived) {
			side.stayed, side.revived = serving, 0
		}
		revived[n] = !rule.Met(side.stayed) && rule.Met(side.stayed|side.revived)
		var votes core.Mask
		for i := range rule.N() {
			if serving.Has(i) && w.stores[i].Record.Standing == model.Voting {
				side.granted[i] = w.now
			}
			if w.now.Sub(side.granted[i]) < worldTTL {
				votes = votes.With(i)
			}
		}
		leased[n] = rule.Met(votes)
	}
	switch {
	case revived[0] && leased[1], revived[1] && leased[0]:
		return stateExcluded
	case leased[0] && leased[1]:
		return stateUnsafe
	}
	return stateSafe
}

// worldHasher gives equivalent states the same hash.
type worldHasher struct {
	maphash.Hash
	nonces core.Nonces
}

func (h *worldHasher) sum(w *changeWorld, members [2]core.Mask) uint64 {
	h.Reset()
	h.nonces.Reset()
	h.add(w.spent.runs, w.spent.faults, oneIf(w.spent.undone), len(w.commands), len(w.delayed))
	for i := range w.stores {
		r := &w.stores[i].Record
		h.addSets(r.Sets())
		h.add(int(r.Standing), int(max(r.End.Sub(w.time()), 0)/worldTick), int(w.stores[i].retired))
		for n, side := range &w.sides {
			if members[n].Has(i) {
				h.add(int(min(w.now.Sub(side.granted[i]), worldTTL)/worldTick), oneIf(side.stayed.Has(i)), oneIf(side.revived.Has(i)))
			}
		}
	}
	h.addCalls(w.delayed)
	for _, c := range w.commands {
		h.add(int(c.kind), int(c.cutOff), oneIf(c.suspended), len(c.calls), len(c.responses))
		h.addCalls(c.calls)
		for _, a := range c.responses {
			h.add(int(a.Outcome), oneIf(a.Retired), oneIf(a.Step.Quarantine != ""))
			h.addSets(a.Sets)
		}
		c.machine.WriteState(&h.Hash, w.now, &h.nonces)
	}
	return h.Sum64()
}

func (h *worldHasher) add(small ...int) {
	for _, n := range small {
		_ = h.WriteByte(byte(n)) // it never fails
	}
}

func (h *worldHasher) addSets(s core.Fingerprints) {
	stored, _ := h.nonces.Rename(s).Stored()
	maphash.WriteComparable(&h.Hash, stored)
}

func (h *worldHasher) addCalls(calls []core.Call) {
	for i := range calls {
		r := &calls[i].Req
		h.add(calls[i].Store, int(r.Verb), int(r.Set))
		if r.Serve != nil {
			h.addSets(r.Serve.From)
			h.addSets(r.Serve.To)
		}
	}
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// String describes the stores.
func (w *changeWorld) String() string {
	var stores []string
	for i := range w.stores {
		r := &w.stores[i].Record
		names := []string{}
		for _, set := range r.Serves[:r.Serving] {
			name, known := map[uint64]string{from: "old", joint: "joint", to: "new", reverseJoint: "reverse"}[set]
			switch {
			case r.Sets().Committed() && !known:
				name = "commit"
			case !known:
				name = "derived"
			}
			names = append(names, name)
		}
		if r.Standing == model.Quarantined {
			names = append(names, "quarantined")
		}
		stores = append(stores, fmt.Sprint(names))
	}
	return fmt.Sprint(stores)
}

// without returns a copy of s without the element at i.
func without[S ~[]E, E any](s S, i int) S { return slices.Delete(slices.Clone(s), i, i+1) }
