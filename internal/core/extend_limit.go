package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// maxDoublings keeps the shift in extendLimit from overflowing.
const maxDoublings = 10

// extendLimit returns the timeout of a renewal or demotion. It starts at CallLimit and doubles
// with each failed round, so that stores that have become slow can still renew the lease. Validity
// is counted from the start of the round (I7), so a longer timeout does not affect safety.
//
// A call on a dead connection uses its whole timeout and blocks the next one (I1). The timeout
// therefore leaves half of the lease's remaining time for further rounds. Beyond four times
// CallLimit, it also leaves time for a release that has to wait for the call (I2).
//
// While every round has timed out, the stores may only be slow, and need the time that a margin would take.
// After any other failure, the remaining time ends at the margin. The timeout may then fall below
// CallLimit, though not below the time that store i is expected to need.
func (q *Quorum) extendLimit(now clock.Instant, i int) time.Duration {
	limit := q.cfg.CallLimit
	if !q.retrying() {
		return q.firstExtendLimit(now)
	}
	half := (q.until.Sub(now) - q.roundMargin) / 2
	if q.roundMargin > 0 && half < limit {
		return max(half, q.hedgeAfter(i), limit/4)
	}
	longest := min(max(4*limit, q.cfg.ReleaseLimit-limit), half)
	return max(limit, min(limit<<q.failedRounds, longest))
}

// firstExtendLimit shortens CallLimit if a lost request would otherwise leave no time to repeat the renewal.
func (q *Quorum) firstExtendLimit(now clock.Instant) time.Duration {
	available := q.until.Sub(now) - q.cfg.RenewalReserve
	if q.cfg.RenewalReserve == 0 || available <= 0 {
		return q.cfg.CallLimit
	}
	return min(q.cfg.CallLimit, available)
}

// retrying reports whether a round that follows a failed one is undecided.
func (q *Quorum) retrying() bool { return q.failedRounds > 0 && q.round.active && !q.round.won }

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
			if m.vote == pending { // see inheritLongCalls
				m.giveUpAt = m.repeatAt
			}
		case !m.available() || m.releaseDue || !m.outcome.failed():
			// Another request comes first, or there is nothing to repeat.
		case m.vote == granted && m.extendedRound != q.round.n:
			m.want = wantRepeat
		case m.vote != granted && m.repairedRound == q.round.n && !m.overtaken():
			m.want = wantRepair
		}
	}
}

// restoreCallLimit stops waiting for calls beyond CallLimit once the lease no longer depends on
// them. A hung store then delays the next round no longer than it usually would.
func (q *Quorum) restoreCallLimit(now clock.Instant) {
	if q.failedRounds == 0 {
		return
	}
	q.failedRounds = 0
	for i := range q.members {
		if m := &q.members[i]; q.awaitsLongCall(m) {
			m.call.limit = m.call.sent.Add(q.cfg.CallLimit)
			m.timedOut = now >= m.call.limit
		}
	}
}

// awaitLongCalls keeps the timeout of a long call from failing the release that waits for it (I2).
// The store may have recovered since the call was sent, so the release gets an attempt of its own.
func (q *Quorum) awaitLongCalls(now clock.Instant) {
	if q.failedRounds == 0 {
		return
	}
	q.failedRounds = 0
	for i := range q.members {
		if m := &q.members[i]; m.busy && m.call.limit.Sub(m.call.sent) > q.cfg.CallLimit {
			m.call.limit = m.call.limit.Add(q.cfg.CallLimit)
			m.timedOut = now >= m.call.limit
		}
	}
}
