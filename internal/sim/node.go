package sim

import (
	"strconv"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// node is a store: a model.Store with a clock, and the faults that affect it.
type node struct {
	index       int
	store       *model.Store
	clock       machineClock
	rate        int64 // clock rate while the clock is not frozen
	freezes     int
	incarnation int
	down        bool
	hungUntil   time.Duration // the store is frozen until this time
	slow        time.Duration
	full        int
	deny        int
	snapshot    *model.Store  // the data that a rollback restores
	lostDataAt  time.Duration // when the store last lost data; -1 if never
	redirects   int           // number of faults that make its address lead to another server
	redirectTo  int           // index of that server
	other       *node         // the second server that claims to be this store
	reachOther  []bool        // by client: whether it reaches the second server

	watches   []*watch
	lingering []*lingeringRequest
}

// epoch is what a correct clock shows at the start of a run, in microseconds since 1970.
// It is 20 seconds before the stores' steps move.
const epoch = 1_780_000_200_000_000 - 20_000_000

// time returns the store's own time.
func (n *node) time(at time.Duration) model.Time {
	return model.Time(epoch + n.clock.now(at)/int64(time.Microsecond))
}

func (sim *Simulation) startNode(i int) {
	n := &sim.nodes[i]
	// Readings are never negative, so the offset ranges from zero to twice the skew.
	n.clock = machineClock{rate: million, reading: int64(sim.upTo(OfClock, 2*sim.cfg.Skew))}
	if sim.cfg.Rates {
		n.clock.rate = sim.rate()
	}
	n.rate = int64(n.clock.rate)
	n.index, n.lostDataAt = i, -1
	n.store = model.NewStore(StoreName(i), "server-"+StoreName(i), n.runID(), n.time(0))
}

// runID returns a name for the current run of the store's server.
func (n *node) runID() string { return StoreName(n.index) + strconv.Itoa(n.incarnation+1) }

// rate returns a random clock rate. It deviates by at most half the allowance, so that two
// clocks differ by no more than all of it.
func (sim *Simulation) rate() uint64 {
	half := uint64(sim.cfg.DriftPPM) * 100 / 201
	r := sim.choices.Choose(OfClock, 2*half+1) // 0 is exact
	if r > half {
		return million - (r - half)
	}
	return million + r
}

// execute executes a request on a store.
func (sim *Simulation) execute(n *node, m *message) core.Response {
	switch {
	case n.full > 0:
		return core.Response{Outcome: core.Unknown} // the request may or may not have been executed
	case n.deny > 0 && m.req.Verb != core.Release:
		return core.Response{Outcome: core.Contended}
	}
	force := sim.beginForce(n, &m.req)
	a, wakes := sim.cfg.Mutant.apply(sim, n, m)
	if force != nil && a.Outcome == core.Granted {
		force.markEvicted(sim, n, &m.req)
	}
	d := m.d
	e := Event{What: Carried, Client: d.c.id, Store: m.store, Lease: d.serial(), Msg: m.number, Key: d.key(), Mode: m.req.Mode,
		Verb: m.req.Verb, Kind: m.req.Kind, Wait: m.req.Wait, Attempt: m.req.Owner.Attempt, Floor: m.req.Floor, Outcome: a.Outcome, Token: a.Token}
	if a.Outcome == core.Granted && m.req.Verb <= core.Extend {
		e.Until = n.clock.trueTimeOf(n.clock.now(sim.now) + int64(a.TTL))
		sim.checkLateGrant(d.owner(), m.store, m.sent)
	}
	if m.req.Wait.Queued() && sim.outlivesTombstone(m.sent) {
		d.owner().orphans = d.owner().orphans.With(m.store) // its entry there expires by itself
	}
	sim.emit(e)
	if len(wakes) > 0 {
		n.resumeOnTurn(sim, wakes)
		n.notifyWatchers(d.key(), wakes)
	}
	return a
}

// restart starts a store's server again.
func (sim *Simulation) restart(f *Fault, i int) {
	n := &sim.nodes[i]
	n.incarnation++
	run, before := n.runID(), n.store.Record.Standing
	switch f.Kind {
	case Restart:
		n.store.Restart(n.store, run)
	case Forget:
		n.lostDataAt = sim.now
		n.store.Forget(run)
		if sim.cfg.ReplaceWithUnused {
			n.store.Record.Standing = model.Unused
		}
	case RollBack:
		if n.snapshot != nil {
			n.lostDataAt = sim.now
			n.store.Restart(n.snapshot, run)
		}
	}
	sim.cfg.Mutant.hideDataLoss(sim, f, n, before)
}

func (sim *Simulation) takeSnapshots(fault int) {
	f := &sim.plan.Faults[fault]
	for i := range sim.nodes {
		if f.Stores.Has(i) {
			sim.nodes[i].snapshot = sim.nodes[i].store.Clone()
		}
	}
}

// serverOf returns the server that a client reaches at a store's address.
func (sim *Simulation) serverOf(client, store int) *node {
	n := &sim.nodes[store]
	if n.redirects > 0 {
		n = &sim.nodes[n.redirectTo]
	}
	if n.other != nil && n.reachOther[client] {
		return n.other
	}
	return n
}

// redirect starts or ends a fault in which the addresses of several stores lead to the first one's
// server. Votes on the other servers are unreachable in the meantime.
func (sim *Simulation) redirect(f *Fault, by, store int) {
	first := 0
	for !f.Stores.Has(first) {
		first++
	}
	if store != first {
		sim.nodes[store].redirects += by
		sim.nodes[store].redirectTo = first
	}
	for i := range sim.nodes {
		sim.nodes[i].lostDataAt = sim.now
		sim.nodes[i].dropWatches(sim)
	}
}

// split starts or ends a split brain, in which two servers claim to be the same store. The fault's
// clients reach one, and all other clients reach the other. This violates an assumption.
func (sim *Simulation) split(f *Fault, by, store int) {
	n := &sim.nodes[store]
	n.dropWatches(sim)
	n.lostDataAt = sim.now
	if by < 0 {
		if n.other != nil {
			n.other.dropWatches(sim)
		}
		n.other = nil
		return
	}
	other := *n
	other.store = n.store.Clone()
	n.other, n.reachOther = &other, make([]bool, len(sim.clients))
	sim.affected(f, func(c int) { n.reachOther[c] = true })
}

// serverIdentities is what a client knows of the identity of its stores' servers. A
// server with two names must not have two votes.
type serverIdentities struct {
	known       []string
	duplicateOf []int // the store with the same server, or -1
}

func newIdentities(n int) serverIdentities {
	x := serverIdentities{known: make([]string, n), duplicateOf: make([]int, n)}
	for i := range x.duplicateOf {
		x.duplicateOf[i] = -1
	}
	return x
}

// observe records which server responded for store i, and reports whether it duplicates another
// store, as the library does.
func (x *serverIdentities) observe(i int, server string) bool {
	of := x.duplicateOf[i]
	if x.known[i] == server && (of < 0 || x.known[of] == server) {
		return of >= 0
	}
	x.known[i], x.duplicateOf[i] = server, -1
	for j, other := range x.known {
		if j != i && other == server && x.duplicateOf[j] < 0 {
			x.duplicateOf[i] = j
			return true
		}
	}
	return false
}

// rejectDuplicate invalidates the vote in a response from a duplicate server.
func (c *Client) rejectDuplicate(store int, verb core.Verb, a *core.Response) {
	if a.Server == "" || verb == core.Release || verb == core.Raise {
		return
	}
	duplicate := c.servers.observe(store, a.Server)
	if duplicate && !c.sim.cfg.Mutant.Has(TwinsUndetected) {
		a.Outcome, a.Clean = core.Twin, false
	}
}
