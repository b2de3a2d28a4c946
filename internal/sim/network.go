package sim

import (
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// message is a request in transit, and later its response.
type message struct {
	d          *driver
	store      int // the global store index
	member     int // the sender's index for the store
	seq        uint32
	number     uint64
	sent       time.Duration
	req        core.Request
	response   core.Response
	lingered   bool // the store has already delayed it
	duplicated bool
	forRepair  bool // the request is an extension that replaces a repair
}

const (
	requestPath = iota
	responsePath
)

// post sends a request, which may be lost.
func (sim *Simulation) post(d *driver, c *core.Call) uint64 {
	store := d.globalStore(c.Store)
	sim.sent++
	if d.lease == nil || !d.lease.isProbe {
		sim.report.Messages++
	}
	number := sim.sent
	req, forRepair := sim.cfg.onWire(c.Req)
	sim.emit(Event{What: Sent, Client: d.c.id, Store: store, Lease: d.serial(), Msg: number, Key: d.key(),
		Verb: req.Verb, Kind: req.Kind, Wait: req.Wait, Attempt: req.Owner.Attempt, Floor: req.Floor})
	p := sim.pair(d.c.id, store)
	noise := sim.noise.Double + sim.lossy[p]
	echo := sim.echo[p]
	duplicated := sim.chance(OfNetwork, noise) || echo > 0
	for i := range 2 {
		if i == 1 && !duplicated {
			break
		}
		if sim.chance(OfNetwork, sim.noise.Loss+sim.lossy[p]) {
			sim.emit(Event{What: Lost, Client: d.c.id, Store: store, Msg: number})
			continue
		}
		m := sim.message()
		sim.messages[m] = message{d: d, store: store, member: c.Store, seq: c.Seq, number: number, sent: sim.now, req: req, duplicated: duplicated, forRepair: forRepair}
		at := max(sim.now, sim.clogged[p]) + sim.latency()
		if i == 1 {
			at += echo
		}
		sim.push(event{at: at, kind: arrive, index: m})
	}
	return number
}

// message returns the index of an unused message.
func (sim *Simulation) message() int32 {
	if n := len(sim.free); n > 0 {
		m := sim.free[n-1]
		sim.free = sim.free[:n-1]
		return m
	}
	sim.messages = append(sim.messages, message{})
	return int32(len(sim.messages) - 1)
}

func (sim *Simulation) dropMessage(index int32, response bool) {
	m := &sim.messages[index]
	sim.emit(Event{What: Lost, Client: m.d.c.id, Store: m.store, Lease: m.d.serial(), Msg: m.number, Response: response})
	sim.free = append(sim.free, index)
}

// deliverRequest delivers a request to its store.
func (sim *Simulation) deliverRequest(index int32) {
	m := &sim.messages[index]
	n := sim.serverOf(m.d.c.id, m.store)
	p := sim.pair(m.d.c.id, m.store)
	switch {
	case sim.blocked[requestPath][p] > 0:
		sim.dropMessage(index, false)
		return
	case n.down:
		// The server is down. Most clients detect this and know that nothing was sent.
		if m.duplicated || sim.chance(OfNetwork, million/4) {
			sim.dropMessage(index, false)
			return
		}
		m.response = core.Response{Outcome: core.Undelivered}
	case n.hungUntil > sim.now:
		sim.push(event{at: n.hungUntil, kind: arrive, index: index})
		return
	case n.mustLinger(m):
		n.linger(sim, index)
		return
	default:
		m.response = sim.execute(n, m)
	}
	delay := sim.latency() + n.slow
	sim.push(event{at: max(sim.now, sim.clogged[p]) + delay, kind: reply, index: index})
}

// deliverResponse delivers a response to its client.
func (sim *Simulation) deliverResponse(e *event) {
	m := &sim.messages[e.index]
	d := m.d
	p := sim.pair(d.c.id, m.store)
	if sim.blocked[responsePath][p] > 0 || d.processDied() || sim.chance(OfNetwork, sim.noise.Loss+sim.lossy[p]) {
		sim.dropMessage(e.index, true)
		return
	}
	if d.c.pausedUntil > sim.now {
		sim.push(event{at: d.c.pausedUntil, kind: reply, index: e.index})
		return
	}
	// Copy the fields first, because the next message may reuse the slot.
	number, seq := m.number, m.seq
	store, member := m.store, m.member
	verb, kind := m.req.Verb, m.req.Kind
	a := m.response
	forRepair := m.forRepair
	sim.free = append(sim.free, e.index)
	d.c.rejectDuplicate(store, verb, &a)
	pending := d.finishCall(member, seq, a.Outcome)
	sim.emit(Event{What: Answered, Client: d.c.id, Store: store, Lease: d.serial(), Msg: number, Key: d.key(),
		Verb: verb, Outcome: a.Outcome, Token: a.Token, Late: !pending})
	if forRepair && a.Outcome == core.NotHeld {
		a = core.Response{Outcome: core.Contended} // how a store rejects a repair
	}
	if pending {
		d.onResponse(member, seq, verb == core.Acquire && kind == core.New, a)
	}
}
