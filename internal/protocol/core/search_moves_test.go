package core_test

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file lists the moves that are possible in a state of the search in search_test.go.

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
	actBackfill
)

var actionNames = [...]string{
	"begins", "is executed", "returns", "times out (request lost)", "times out (response lost)", "is not sent",
	"exceeds its call timeouts", "extends", "reaches the end of its TTL", "cancels", "releases", "promotes", "demotes", "waits", "arrives late", "backfills",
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

var lossSuffixes = [...]string{
	loseVotes:   ", after the store's votes expired",
	loseCounter: ", after the store's votes and counter were dropped",
}

// move is one state transition.
type move struct {
	action  action
	client  int
	node    int // the store, if the action concerns a request
	delayed int // for actDeliverLate: the index in state.delayed
	loss    loss
	keep    bool // the request is still in flight
}

// describe returns the line of a trace for a move from st.
func (m move) describe(st *state) string {
	call := st.clients[m.client].calls[m.node]
	var req *core.Request
	switch m.action {
	case actDeliverLate:
		req = st.delayed[m.delayed].req
	case actExecute, actRespond, actLoseRequest, actLoseResponse, actFailSend:
		req = call.req
	default:
		return letter(m.client) + " " + actionNames[m.action]
	}
	text := fmt.Sprintf("%s's %v/%v %d at %c (floor %d): ", letter(m.client), req.Verb, req.Kind, req.Owner.Attempt, 'a'+m.node, req.Floor)
	text += actionNames[m.action]
	if m.action == actRespond {
		text += fmt.Sprintf(" %v %d", call.response.Outcome, call.response.Token)
	}
	text += lossSuffixes[m.loss]
	if m.keep {
		text += ", and the request remains in flight"
	}
	return text
}

// moves returns every possible move, except those that are symmetric to another or cannot lead to a violation.
func (st *state) moves(sc *scope) []move {
	if st.settled(sc) {
		return nil
	}
	var moves []move
	for i := range sc.modes {
		switch {
		case st.clients[i].started:
			moves = st.appendClientMoves(moves, sc, i)
			moves = st.appendCallMoves(moves, sc, i)
		case sc.symmetric(i) && !st.clients[i-1].started:
		// Swapping the two clients gives the same state.
		default:
			moves = append(moves, move{action: actBegin, client: i})
		}
	}
	for i, p := range st.delayed {
		if p.req == nil {
			continue
		}
		for _, lost := range st.losses(sc, p.to) {
			moves = append(moves, move{action: actDeliverLate, client: p.from, node: p.to, delayed: i, loss: lost})
		}
	}
	return moves
}

// settled reports whether no client can acquire or renew any more, so that no
// invariant can be violated.
func (st *state) settled(sc *scope) bool {
	if sc.renews {
		holder := &st.clients[0]
		roundsOver := st.left.Extend == 0 && st.left.Promote == 0 && !holder.inRound() && !holder.q.Promoting()
		return !holder.holds() || roundsOver
	}
	for i := range sc.modes {
		if !st.clients[i].started || !st.done(sc, i) {
			return false
		}
	}
	return true
}

// done reports whether no response can make a difference to the client any more.
func (st *state) done(sc *scope, i int) bool {
	if sc.release {
		return false
	}
	switch c := &st.clients[i]; c.q.Phase() {
	case core.PhaseHeld:
		mayStartRound := st.left.Extend > 0 || st.left.Promote > 0 || st.left.Demote > 0
		return !mayStartRound && !c.inRound() && sc.lastAttempt(i) == 1
	case core.PhaseFailed:
		return !st.mayRetry(sc, i)
	}
	return false
}

// mayRetry reports whether client i may make another attempt.
func (st *state) mayRetry(sc *scope, i int) bool {
	c := &st.clients[i]
	return !c.canceled && c.q.Attempt() < sc.lastAttempt(i)
}

// appendClientMoves appends the moves that involve only client i.
func (st *state) appendClientMoves(moves []move, sc *scope, i int) []move {
	c := &st.clients[i]
	phase := c.q.Phase()
	idleHolder := phase == core.PhaseHeld && !c.inRound() && c.now < c.q.Until()
	for _, option := range []struct {
		action   action
		possible bool
	}{
		{actBegin, phase == core.PhaseFailed && st.mayRetry(sc, i)},
		{actExceedTimeout, st.left.Slow > 0 && sc.isFaulty(i) && c.hasTimelyCall() && !st.done(sc, i)},
		{actExtend, st.left.Extend > 0 && idleHolder && sc.mayExtend(i)},
		{actPromote, st.left.Promote > 0 && idleHolder && c.q.Mode() == core.Shared},
		{actDemote, st.left.Demote > 0 && idleHolder && c.q.Mode() == core.Exclusive},
		{actExpire, st.left.Expire > 0},
		{actCancel, st.left.Cancel > 0 && sc.isFaulty(i) && phase == core.PhaseAcquiring},
		{actRelease, st.left.Release > 0 && phase == core.PhaseHeld},
		{actBackfill, st.left.Backfill > 0 && phase == core.PhaseHeld && sc.mayExtend(i) && c.q.BackfillAt() != core.Never},
		{actWait, sc.cleanup && c.waitsToRetryRelease()},
	} {
		if option.possible {
			moves = append(moves, move{action: option.action, client: i})
		}
	}
	return moves
}

// hasTimelyCall reports whether a call is in flight and has not exceeded its timeout.
func (c *client) hasTimelyCall() bool {
	return slices.ContainsFunc(c.calls[:], func(p pendingCall) bool { return p.inFlight() && c.now < p.sent.Add(limit) })
}

// hasOverdueCall reports whether a call is in flight and has exceeded its timeout.
func (c *client) hasOverdueCall() bool {
	return slices.ContainsFunc(c.calls[:], func(p pendingCall) bool { return p.inFlight() && c.now >= p.sent.Add(limit) })
}

// waitsToRetryRelease reports whether only a timer can continue the client's release or rollback.
func (c *client) waitsToRetryRelease() bool {
	releasing := c.q.Phase() == core.PhaseFailed || c.q.Phase() == core.PhaseReleasing
	next := c.q.Next()
	timerSet := next != core.Never && next > c.now
	return releasing && timerSet && !c.hasCallInFlight()
}

// appendCallMoves appends the moves of the calls that client i has in flight. If all stores are queried
// concurrently and have equal counters, untouched stores are symmetric, so only the first is tried.
func (st *state) appendCallMoves(moves []move, sc *scope, i int) []move {
	triedUntouched := false
	for s, call := range st.clients[i].calls {
		if !call.inFlight() {
			continue
		}
		if sc.order == core.AllAtOnce && st.untouched(s) {
			if triedUntouched {
				continue
			}
			triedUntouched = true
		}
		if call.response == nil {
			moves = st.appendRequestMoves(moves, sc, i, s)
		} else {
			moves = st.appendResponseMoves(moves, sc, i, s)
		}
	}
	return moves
}

// untouched reports whether store s is in its initial state, and has yet to get the first request of every
// client that has started.
func (st *state) untouched(s int) bool {
	if st.nodes[s].touched {
		return false
	}
	for i := range st.clients {
		c := &st.clients[i]
		if !c.started {
			continue
		}
		if !c.calls[s].inFlight() || c.q.Attempt() > 1 {
			return false
		}
	}
	return true
}

// appendRequestMoves appends the moves of a request of client i that store s has not executed.
func (st *state) appendRequestMoves(moves []move, sc *scope, i, s int) []move {
	mayDuplicate := st.left.Duplicate > 0 && sc.isFaulty(i) && st.canDelay()
	for _, lost := range st.losses(sc, s) {
		moves = append(moves, move{action: actExecute, client: i, node: s, loss: lost})
		if mayDuplicate {
			moves = append(moves, move{action: actExecute, client: i, node: s, loss: lost, keep: true})
		}
	}
	if st.done(sc, i) || !sc.isFaulty(i) {
		return moves
	}
	if st.left.Unknown > 0 {
		moves = append(moves, move{action: actLoseRequest, client: i, node: s})
		if st.left.Late > 0 && st.canDelay() {
			moves = append(moves, move{action: actLoseRequest, client: i, node: s, keep: true})
		}
	}
	if st.left.Undelivered > 0 {
		moves = append(moves, move{action: actFailSend, client: i, node: s})
	}
	return moves
}

// appendResponseMoves appends the moves of a response that is on its way from store s to client i.
func (st *state) appendResponseMoves(moves []move, sc *scope, i, s int) []move {
	if st.done(sc, i) {
		return moves
	}
	moves = append(moves, move{action: actRespond, client: i, node: s})
	if st.left.Unknown > 0 && sc.isFaulty(i) {
		moves = append(moves, move{action: actLoseResponse, client: i, node: s})
	}
	return moves
}

// losses returns everything that store s may lose now.
func (st *state) losses(sc *scope, s int) []loss {
	losses := []loss{loseNothing}
	stored := st.nodes[s].key
	if len(stored.Votes) > 0 {
		if !st.votesMayExpire(sc, s) {
			return losses
		}
		losses = append(losses, loseVotes)
	}
	if st.left.Drop > 0 && stored.Known {
		losses = append(losses, loseCounter)
	}
	return losses
}

// votesMayExpire reports whether all votes of store s may have expired.
func (st *state) votesMayExpire(sc *scope, s int) bool {
	if sc.earlyExpiry {
		return true
	}
	for _, v := range st.nodes[s].key.Votes {
		if c := &st.clients[clientOf(v.Owner)]; c.now < c.until[s] {
			return false
		}
	}
	someTTLEnded := st.left.Expire < sc.left.Expire
	return someTTLEnded
}
