package core

import "github.com/quorumlock/quorum/clock"

// After timeouts, a lease gives its calls more time than CallLimit, in case the stores are only slow. This file keeps
// such a long call from delaying a lease that can continue without it. For example, store a is healthy, b hangs and c is
// restarting. A round of renewals calls b with a timeout of 4 s, and its call to c fails immediately. The round repeats
// the call to c after each CallLimit, so it succeeds soon after c is back. I2 is an invariant in the package comment.

// retrying reports whether a round that follows a failed one is undecided.
func (q *Quorum) retrying() bool {
	return q.timeouts.roundDoublings > 0 && q.round.undecided()
}

// awaitsLongCall reports whether m has a call in flight whose timeout exceeds CallLimit.
func (q *Quorum) awaitsLongCall(m *member) bool {
	return m.responseDue() && m.call.limit.Sub(m.call.sent) > q.cfg.CallLimit
}

// inheritLongCalls passes the calls that outlast an attempt on to the rounds. A round waits for such a
// call for as long as its vote is awaited, before it repeats other calls.
func (q *Quorum) inheritLongCalls() {
	for i := range q.members {
		m := &q.members[i]
		m.repeatAt = m.giveUpAt
	}
}

// repeatAt returns when to call repeatFailedCalls: each time a long call has taken another CallLimit.
func (q *Quorum) repeatAt() clock.Instant {
	at := Never
	if !q.retrying() {
		return at
	}
	for i := range q.members {
		if m := &q.members[i]; q.awaitsLongCall(m) {
			at = min(at, m.repeatAt)
		}
	}
	return at
}

// repeatFailedCalls repeats the round's requests that ended without a definite outcome, if that is
// due. Otherwise a long call to a hung store would keep the round from using a store that has
// recovered. The repeated calls have the usual timeout, so that the round ends.
func (q *Quorum) repeatFailedCalls(now clock.Instant) {
	if now < q.repeatAt() {
		return
	}
	for i := range q.members {
		switch m := &q.members[i]; {
		case q.awaitsLongCall(m):
			m.repeatAt = now.Add(q.cfg.CallLimit)
			if m.vote.unanswered() { // see inheritLongCalls
				m.giveUpAt = m.repeatAt
			}
		case !m.available() || m.releaseDue || !m.outcome.failed():
			// Another request comes first, or there is nothing to repeat.
		case m.vote == granted && m.extendedRound != q.round.n:
			m.want = wantRepeat
		case m.vote != granted && m.repairedRound == q.round.n:
			m.want = wantRepair
		}
	}
}

// restoreCallLimit stops waiting for calls beyond CallLimit once the lease no longer depends on
// them. A hung store then delays the next round no longer than it usually would.
func (q *Quorum) restoreCallLimit(now clock.Instant) {
	if wasDoubled := q.timeouts.stopDoubling(); !wasDoubled {
		return
	}
	for i := range q.members {
		if m := &q.members[i]; q.awaitsLongCall(m) {
			m.setCallLimit(now, m.call.sent.Add(q.cfg.CallLimit))
		}
	}
}

// awaitLongCalls keeps the timeout of a long call from failing the release that waits for it (I2).
// The store may have recovered since the call was sent, so the release gets an attempt of its own.
func (q *Quorum) awaitLongCalls(now clock.Instant) {
	if wasDoubled := q.timeouts.stopDoubling(); !wasDoubled {
		return
	}
	for i := range q.members {
		if m := &q.members[i]; m.busy() && m.call.limit.Sub(m.call.sent) > q.cfg.CallLimit {
			m.setCallLimit(now, m.call.limit.Add(q.cfg.CallLimit))
		}
	}
}
