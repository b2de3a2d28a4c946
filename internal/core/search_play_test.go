package core_test

import (
	"fmt"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/model"
)

// play returns the state after a move, and any invariant violation.
func (st *state) play(sc *scope, m move) (*state, error) {
	next := *st
	st = &next
	if m.action == actDeliverLate {
		p := st.takeDelayed(m.client)
		st.lose(p.to, m.loss)
		_, err := st.deliver(sc, p)
		return st, err
	}
	c := &st.clients[m.client]
	f := &c.calls[m.node]
	switch m.action {
	case actBegin:
		return st, st.begin(sc, m.client)
	case actExecute:
		st.lose(m.node, m.loss)
		p := envelope{from: m.client, to: m.node, sent: f.sent, req: f.req}
		a, err := st.deliver(sc, p)
		f.response = &a
		c.rehash()
		if m.keep {
			st.left.Duplicate--
			st.delay(p)
		}
		return st, err
	case actRespond:
		return st, st.end(sc, m.client, m.node, *f.response)
	case actLoseRequest, actLoseResponse:
		st.left.Unknown--
		if m.keep {
			st.left.Late--
			st.delay(envelope{from: m.client, to: m.node, sent: f.sent, req: f.req})
		}
		return st, st.end(sc, m.client, m.node, core.Response{Outcome: core.Unknown})
	case actFailSend:
		st.left.Undelivered--
		return st, st.end(sc, m.client, m.node, core.Response{Outcome: core.Undelivered})
	case actExtend:
		st.left.Extend--
		c.now = c.now.Add(tick)
		c.stale = false
		for j := range sc.modes {
			c.stale = c.stale || st.clients[j].token > c.token && c.q.Mode() == core.Exclusive
		}
		return st, st.drive(sc, m.client, func(q *core.Quorum, now clock.Instant) { q.Extend(now, leaseTTL) })
	case actCancel:
		st.left.Cancel--
		c.canceled = true
		return st, st.drive(sc, m.client, (*core.Quorum).Abandon)
	case actPromote:
		st.left.Promote--
		c.now = c.now.Add(tick)
		st.recordTokenFloor(sc, m.client)
		return st, st.drive(sc, m.client, (*core.Quorum).Promote)
	case actDemote:
		st.left.Demote--
		c.now = c.now.Add(tick)
		return st, st.drive(sc, m.client, func(q *core.Quorum, now clock.Instant) { q.Demote(now, leaseTTL) })
	case actRelease:
		st.left.Release--
		return st, st.drive(sc, m.client, (*core.Quorum).Release)
	}
	return st, st.advanceClock(sc, m)
}

// advanceClock advances a client's clock.
func (st *state) advanceClock(sc *scope, m move) error {
	c := &st.clients[m.client]
	switch m.action {
	case actExceedTimeout:
		st.left.Slow--
		c.now = c.now.Add(limit)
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
	f := st.clients[i].calls[s]
	st.clients[i].calls[s] = pendingCall{}
	return st.drive(sc, i, func(q *core.Quorum, now clock.Instant) { q.OnResponse(now, s, f.seq, a) })
}

// lose removes the data that b specifies from a store.
func (st *state) lose(s int, b loss) {
	if b == loseNothing {
		return
	}
	n := &st.nodes[s]
	name := n.name.Clone()
	name.Votes = nil
	if b == loseCounter {
		st.left.Drop--
		rec := *n.rec
		rec.Step = max(rec.Step, name.Counter>>core.StepBits+1)
		n.rec = &rec
		name.Known, name.Writer, name.Counter, name.Keep = false, false, 0, 0
	}
	n.name = &name
}

// deliver executes a request at a store.
func (st *state) deliver(sc *scope, p envelope) (core.Response, error) {
	n := &st.nodes[p.to]
	name := n.name.Clone()
	r := *p.req
	if sc.mutate != nil {
		sc.mutate(&name, &r)
	}
	counter := name.Counter
	rec := *n.rec
	a := model.Apply(&rec, &name, r, 0)
	if rec != *n.rec {
		n.rec = &rec
	}
	if p.req.Kind == core.Repair && a.Outcome == core.Granted && name.Counter > max(counter, rec.Step<<core.StepBits, p.req.Floor) {
		return a, fmt.Errorf("repair with token %d advanced the counter to %d", p.req.Floor, name.Counter)
	}
	if sc.raised != nil && p.req.Kind == core.Repair && a.Outcome == core.Granted && p.req.Floor > st.clients[p.from].token {
		*sc.raised++
	}
	n.name, n.touched = &name, true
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
	q := c.q.Clone()
	c.q = q
	was, promoting := q.Phase(), q.Promoting()
	_, wonBefore := q.RoundState()
	event(q, c.now)
	if q.Stalled() {
		return errStalled
	}
	for _, call := range q.Calls() {
		if c.calls[call.Store].req != nil {
			return fmt.Errorf("I1: client %s has two concurrent calls to one store", letter(i))
		}
		if call.Req.Verb == core.Release && !sc.release {
			continue
		}
		c.calls[call.Store] = pendingCall{seq: call.Seq, sent: c.now, req: &call.Req}
	}
	defer c.rehash()
	undone := promoting && q.Failure() != core.FailureNone
	if was == core.PhaseAcquiring && q.Phase() == core.PhaseHeld && !undone {
		if err := st.acquired(sc, i); err != nil {
			return err
		}
	}
	// A counter is kept for ten minutes beyond its lease. Once one is dropped, all earlier leases
	// have expired, which the frozen clocks of the search do not reflect.
	dropped := st.left.Drop < sc.left.Drop
	if _, won := q.RoundState(); won && !wonBefore && c.stale && !dropped {
		return fmt.Errorf("client %s renewed in a round that began after a higher token was acquired", letter(i))
	}
	return nil
}
