package core_test

import (
	"fmt"

	"github.com/quorumlock/quorum/internal/core"
)

// action is a kind of state transition.
type action uint8

const (
	actBegin action = iota
	actExecute
	actRespond
	actLoseRequest   // the request was lost or delayed
	actLoseResponse  // the response was lost
	actFailSend      // undelivered
	actExceedTimeout // a client's calls exceed their limit
	actExtend
	actExpire
	actCancel
	actRelease
	actPromote
	actDemote
	actWait // until the next retry of a release
	actDeliverLate
)

var actionNames = [...]string{
	"begins", "is executed", "returns", "times out (request lost)", "times out (response lost)", "is not sent",
	"exceeds its call timeouts", "extends", "reaches the end of its TTL", "cancels", "releases", "promotes", "demotes", "waits", "arrives late",
}

// loss is the data that a store loses just before it executes a request. An expired vote or a
// dropped counter is not observable until the next request, so the search need only try that
// moment.
type loss uint8

const (
	loseNothing loss = iota
	loseVotes
	loseCounter // and the votes
)

type move struct {
	action action
	client int // for actDeliverLate, the index of the delayed request
	node   int
	loss   loss
	keep   bool // the request is still in flight
}

func (m move) describe(st *state) string {
	text := [...]string{"", ", after the store's votes expired", ", after the store's votes and counter were dropped"}[m.loss]
	if m.keep {
		text += ", and the request remains in flight"
	}
	from, req := m.client, (*core.Request)(nil)
	switch m.action {
	case actDeliverLate:
		from, m.node, req = st.delayed[m.client].from, st.delayed[m.client].to, st.delayed[m.client].req
	case actExecute, actRespond, actLoseRequest, actLoseResponse, actFailSend:
		req = st.clients[from].calls[m.node].req
	default:
		return letter(from) + " " + actionNames[m.action]
	}
	what := fmt.Sprintf("%s's %v/%v %d at %c (floor %d)", letter(from), req.Verb, req.Kind, req.Owner.Attempt, 'a'+m.node, req.Floor)
	if m.action == actRespond {
		a := st.clients[from].calls[m.node].response
		text = fmt.Sprintf(" %v %d", a.Outcome, a.Token) + text
	}
	return what + ": " + actionNames[m.action] + text
}

// moves calls yield with every possible move, until it returns false.
func (st *state) moves(sc *scope, yield func(move) bool) bool {
	if st.settled(sc) {
		return true
	}
	for i := range sc.modes {
		c := &st.clients[i]
		if !c.started {
			if sc.symmetric(i) && !st.clients[i-1].started {
				continue // swapping the two clients gives the same state
			}
			if !yield(move{action: actBegin, client: i}) {
				return false
			}
			continue
		}
		if !st.clientMoves(sc, i, yield) {
			return false
		}
		fresh := false // a store was skipped because it is symmetric to an earlier one
		for s := range c.calls {
			if c.calls[s].req == nil || fresh && st.untouched(s) {
				continue
			}
			fresh = fresh || sc.order == core.AllAtOnce && st.untouched(s)
			if !st.callMoves(sc, i, s, yield) {
				return false
			}
		}
	}
	for i := range st.delayed {
		if st.delayed[i].req != nil && !st.losses(sc, st.delayed[i].to, func(b loss) bool {
			return yield(move{action: actDeliverLate, client: i, loss: b})
		}) {
			return false
		}
	}
	return true
}

// settled reports whether no client can acquire or renew any more, so that no
// invariant can be violated.
func (st *state) settled(sc *scope) bool {
	if sc.renews {
		active, _ := st.clients[0].q.RoundState()
		return st.clients[0].q.Phase() != core.PhaseHeld || st.left.Extend == 0 && !active
	}
	for i := range sc.modes {
		if !st.clients[i].started || !st.done(sc, i) {
			return false
		}
	}
	return true
}

// untouched reports whether a store is still in its initial state. If all stores are queried
// concurrently and have equal counters, untouched stores are symmetric, so only the first is
// tried.
func (st *state) untouched(s int) bool {
	if st.nodes[s].touched {
		return false
	}
	for i := range st.clients {
		if c := &st.clients[i]; c.started && (c.calls[s].req == nil || c.q.Attempt() > 1) {
			return false
		}
	}
	return true
}

// clientMoves yields the moves that involve only the client.
func (st *state) clientMoves(sc *scope, i int, yield func(move) bool) bool {
	c := &st.clients[i]
	l := &st.left
	phase := c.q.Phase()
	active, _ := c.q.RoundState()
	faulty := sc.isFaulty(i)
	idle := phase == core.PhaseHeld && !active && c.now < c.q.Until()
	inFlight, slow := false, false
	for s := range c.calls {
		inFlight = inFlight || c.calls[s].req != nil
		slow = slow || c.calls[s].req != nil && c.calls[s].sent.Add(limit) > c.now
	}
	may := func(ok bool, d action) bool { return !ok || yield(move{action: d, client: i}) }
	next := c.q.Next()
	return may(phase == core.PhaseFailed && !c.canceled && c.q.Attempt() < sc.last(i), actBegin) &&
		may(l.Slow > 0 && faulty && slow && !st.done(sc, i), actExceedTimeout) &&
		may(l.Extend > 0 && (faulty && !sc.renews || sc.renews && i == 0) && idle, actExtend) &&
		may(l.Promote > 0 && idle && c.q.Mode() == core.Shared, actPromote) &&
		may(l.Demote > 0 && idle && c.q.Mode() == core.Exclusive, actDemote) &&
		may(l.Expire > 0, actExpire) &&
		may(l.Cancel > 0 && faulty && phase == core.PhaseAcquiring, actCancel) &&
		may(l.Release > 0 && phase == core.PhaseHeld, actRelease) &&
		may(sc.cleanup && !inFlight && next != core.Never && next > c.now && (phase == core.PhaseFailed || phase == core.PhaseReleasing), actWait)
}

// done reports whether no response can make a difference to the client any more.
func (st *state) done(sc *scope, i int) bool {
	c := &st.clients[i]
	if sc.release {
		return false
	}
	switch c.q.Phase() {
	case core.PhaseHeld:
		active, _ := c.q.RoundState()
		return st.left.Extend == 0 && st.left.Promote == 0 && st.left.Demote == 0 && !active && sc.last(i) == 1
	case core.PhaseFailed:
		return c.canceled || c.q.Attempt() >= sc.last(i)
	}
	return false
}

// callMoves yields the moves of a call in flight.
func (st *state) callMoves(sc *scope, i, s int, yield func(move) bool) bool {
	f := &st.clients[i].calls[s]
	l := &st.left
	m := move{client: i, node: s}
	with := func(d action, keep bool) move { m.action, m.keep = d, keep; return m }
	done, faulty := st.done(sc, i), sc.isFaulty(i)
	if f.response != nil {
		return done || yield(with(actRespond, false)) && (l.Unknown == 0 || !faulty || yield(with(actLoseResponse, false)))
	}
	if !st.losses(sc, s, func(b loss) bool {
		m.loss = b
		return yield(with(actExecute, false)) && (l.Duplicate == 0 || !faulty || st.full() || yield(with(actExecute, true)))
	}) {
		return false
	}
	m.loss = loseNothing
	if done || !faulty {
		return true
	}
	return (l.Unknown == 0 || yield(with(actLoseRequest, false)) && (l.Late == 0 || st.full() || yield(with(actLoseRequest, true)))) &&
		(l.Undelivered == 0 || yield(with(actFailSend, false)))
}

// losses calls yield with everything that a store may lose now.
func (st *state) losses(sc *scope, s int, yield func(loss) bool) bool {
	if !yield(loseNothing) {
		return false
	}
	name := st.nodes[s].name
	expired := sc.earlyExpiry || st.left.Expire < sc.left.Expire
	if !sc.earlyExpiry {
		for _, v := range name.Votes {
			c := &st.clients[v.Owner.ID[0]-1]
			expired = expired && c.now >= c.until[s]
		}
	}
	if expired && len(name.Votes) > 0 && !yield(loseVotes) {
		return false
	}
	return !(expired || len(name.Votes) == 0) || st.left.Drop == 0 || !name.Known || yield(loseCounter)
}
