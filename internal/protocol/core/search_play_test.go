package core_test

import (
	"fmt"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// This file applies the moves of the search in search_test.go. States share their stores and Quorums, so
// those are copied before they are modified. Every error is the violation of an invariant.

// play returns the state after a move, and leaves st unchanged.
func (st *state) play(sc *scope, m move) (*state, error) {
	next := *st
	err := next.apply(sc, m)
	return &next, err
}

// apply makes a move, and charges it to the budget.
func (st *state) apply(sc *scope, m move) error {
	c := &st.clients[m.client]
	switch m.action {
	case actBegin:
		return st.begin(sc, m.client)
	case actExecute:
		return st.execute(sc, m)
	case actDeliverLate:
		st.lose(m.node, m.loss)
		p := st.takeDelayed(m.delayed)
		a, err := st.deliver(sc, p)
		if a.Outcome == core.Granted && p.req.Verb == core.Acquire && sc.left.Promote > 0 {
			c.excuse.regranted = true
			c.rehash()
		}
		return err
	case actRespond:
		return st.end(sc, m.client, m.node, *c.calls[m.node].response)
	case actLoseRequest, actLoseResponse:
		st.left.Unknown--
		if m.keep {
			st.left.Late--
			st.delay(st.envelopeOf(m))
		}
		return st.end(sc, m.client, m.node, core.Response{Outcome: core.Unknown})
	case actFailSend:
		st.left.Undelivered--
		return st.end(sc, m.client, m.node, core.Response{Outcome: core.Undelivered})
	case actExtend:
		st.left.Extend--
		st.beginRound(sc, m.client)
		return st.drive(sc, m.client, func(q *core.Quorum, now clock.Instant) { q.Extend(now, leaseTTL) })
	case actCancel:
		st.left.Cancel--
		c.canceled = true
		return st.drive(sc, m.client, (*core.Quorum).Abandon)
	case actPromote:
		st.left.Promote--
		st.beginRound(sc, m.client) // the one that undoes a failed promotion
		st.recordTokenFloor(sc, m.client)
		return st.drive(sc, m.client, (*core.Quorum).Promote)
	case actDemote:
		st.left.Demote--
		st.beginRound(sc, m.client)
		return st.drive(sc, m.client, func(q *core.Quorum, now clock.Instant) { q.Demote(now, leaseTTL) })
	case actRelease:
		st.left.Release--
		return st.drive(sc, m.client, (*core.Quorum).Release)
	}
	return st.advanceClock(sc, m)
}

// beginRound records what is known when client i starts a round.
func (st *state) beginRound(sc *scope, i int) {
	c := &st.clients[i]
	c.now = c.now.Add(tick)
	c.stale = st.superseded(sc, i)
	if _, won := c.q.RoundState(); won {
		c.excuse.lapsed = c.excuse.unheard
	}
	c.excuse.unheard = c.hasOverdueCall()
}

// envelopeOf returns the request of the call that a move concerns.
func (st *state) envelopeOf(m move) envelope {
	call := st.clients[m.client].calls[m.node]
	return envelope{from: m.client, to: m.node, sent: call.sent, req: call.req}
}

// execute delivers the request of a call, and leaves its response in flight.
func (st *state) execute(sc *scope, m move) error {
	st.lose(m.node, m.loss)
	p := st.envelopeOf(m)
	response, err := st.deliver(sc, p)
	c := &st.clients[m.client]
	c.calls[m.node].response = &response
	c.rehash()
	if m.keep {
		st.left.Duplicate--
		st.delay(p)
	}
	return err
}

// advanceClock advances a client's clock.
func (st *state) advanceClock(sc *scope, m move) error {
	c := &st.clients[m.client]
	switch m.action {
	case actExceedTimeout:
		st.left.Slow--
		c.excuse.unheard = true
		c.now = c.now.Add(limit)
	case actBackfill:
		st.left.Backfill--
		c.now = max(c.now, c.q.BackfillAt())
	case actWait:
		c.now = c.q.Next()
	case actExpire:
		st.left.Expire--
		c.now = c.now.Add(leaseTTL)
	}
	return st.drive(sc, m.client, func(q *core.Quorum, now clock.Instant) {
		if (q.Phase() == core.PhaseHeld || q.Promoting()) && now >= q.Until() {
			q.Lose()
		}
		q.Wake(now)
	})
}

// begin starts an attempt of client i.
func (st *state) begin(sc *scope, i int) error {
	c := &st.clients[i]
	if !c.started {
		c.started = true
		st.recordTokenFloor(sc, i)
	}
	return st.drive(sc, i, (*core.Quorum).Begin)
}

// end completes a client's call with the response a.
func (st *state) end(sc *scope, i, s int, a core.Response) error {
	c := &st.clients[i]
	seq := c.calls[s].seq
	failed := a.Outcome == core.Unknown || a.Outcome == core.Undelivered
	c.excuse.unheard = c.excuse.unheard || (failed && c.holds())
	c.excuse.informed = c.excuse.informed || a.Forced
	c.calls[s] = pendingCall{}
	return st.drive(sc, i, func(q *core.Quorum, now clock.Instant) { q.OnResponse(now, s, seq, a) })
}

// lose removes the data that lost specifies from a store.
func (st *state) lose(s int, lost loss) {
	if lost == loseNothing {
		return
	}
	n := &st.nodes[s]
	stored := n.key.Clone()
	stored.Votes = nil
	if lost == loseCounter {
		st.left.Drop--
		rec := *n.rec
		rec.Step = max(rec.Step, stored.Counter>>core.StepBits+1)
		n.rec = &rec
		stored.Known = false
		stored.Writer = false
		stored.Counter = 0
		stored.Keep = 0
	}
	n.key = &stored
}

// deliver executes a request at a store.
func (st *state) deliver(sc *scope, p envelope) (core.Response, error) {
	n := &st.nodes[p.to]
	stored := n.key.Clone()
	r := *p.req
	if sc.mutate != nil {
		sc.mutate(&stored, &r)
	}
	counter := stored.Counter
	rec := *n.rec
	a := model.Apply(&rec, &stored, r, 0)
	if rec != *n.rec {
		n.rec = &rec
	}
	repaired := p.req.Kind == core.Repair && a.Outcome == core.Granted
	if repaired && stored.Counter > max(counter, rec.Step<<core.StepBits, p.req.Floor) {
		return a, fmt.Errorf("repair with token %d advanced the counter to %d", p.req.Floor, stored.Counter)
	}
	if sc.aboveToken != nil && repaired && p.req.Floor > st.clients[p.from].token {
		*sc.aboveToken++
	}
	n.key = &stored
	n.touched = true
	n.rehash()
	if a.Outcome == core.Granted && r.Verb != core.Release {
		c := &st.clients[p.from]
		c.until[p.to] = max(c.until[p.to], p.sent.Add(r.TTL))
		c.rehash()
	}
	return a, nil
}

// drive runs one event of a client's machine and checks what it decided.
func (st *state) drive(sc *scope, i int, event func(q *core.Quorum, now clock.Instant)) error {
	c := &st.clients[i]
	before := c.q
	q := before.Clone()
	c.q = q
	event(q, c.now)
	if q.Stalled() {
		return errStalled
	}
	for _, call := range q.Calls() {
		if c.calls[call.Store].inFlight() {
			return fmt.Errorf("I1: client %s has two concurrent calls to one store", letter(i))
		}
		if call.Req.Verb == core.Release && !sc.release {
			continue
		}
		c.calls[call.Store] = pendingCall{seq: call.Seq, sent: c.now, req: &call.Req}
	}
	err := st.checkEvent(sc, i, before)
	c.rehash()
	return err
}
