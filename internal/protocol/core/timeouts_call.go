package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file selects the timeout of each call. It is normally CallLimit, but grows on slow stores (timeouts.go) and
// shrinks when time is short. For example, a request for a vote gets only 300 ms if its attempt ends then. A store that
// took 1.5 s to grant a vote despite a CallLimit of 1 s gets 3 s for the release. I1 and I2 are invariants in the
// package comment.

// callLimit returns the timeout of a call that is about to be sent to store i.
func (q *Quorum) callLimit(now clock.Instant, i int, verb Verb, kind Kind) time.Duration {
	m := &q.members[i]
	renews := verb == Extend || kind == Convert
	switch {
	case verb == Release:
		return min(q.limitAfterSlowGrant(m), max(m.releaseUntil.Sub(now), time.Millisecond))
	case q.phase == PhaseAcquiring: // the timeout is capped at the attempt's remaining time
		return max(min(q.acquireLimit(), q.deadline().Sub(now)), 0)
	case renews && m.want != wantRepeat:
		return q.extendLimit(now, i)
	}
	return q.acquireLimit()
}

// acquireLimit returns the timeout for the calls of an acquisition or promotion. In a round, it is CallLimit.
func (q *Quorum) acquireLimit() time.Duration {
	if q.Promoting() {
		return q.promotion.limit
	}
	// The first calls have the usual timeout, and so report an outage. It does not grow beyond a third
	// of the TTL, because the lease could not be renewed on slower stores.
	return max(q.cfg.CallLimit, min(q.cfg.CallLimit<<q.timeouts.acquireDoublings, q.ttl/3))
}

// quorumRoundTrip returns the response time of the fastest quorum, or 0 if no quorum has responded.
func (q *Quorum) quorumRoundTrip() (roundTrip time.Duration) {
	for i := range q.members {
		took := q.members[i].took
		asFast := q.membersWhere(func(m *member) bool { return (m.vote == granted || m.outcome == Contended) && m.took <= took })
		if q.cfg.Rule.Met(asFast) && (roundTrip == 0 || took < roundTrip) {
			roundTrip = max(took, 1)
		}
	}
	return roundTrip
}

// lengthened reports whether the calls of an acquisition have a longer timeout than CallLimit.
func (q *Quorum) lengthened() bool { return q.acquireLimit() > q.cfg.CallLimit }

// extendLimit returns the timeout of a renewal or demotion in store i.
func (q *Quorum) extendLimit(now clock.Instant, i int) time.Duration {
	limit, left := q.cfg.CallLimit, q.until.Sub(now)
	// While every round has timed out, the stores may only be slow, and need the time that a margin would take.
	// After any other failure, the time for retries ends at the margin.
	forRetries := left
	if q.timeouts.endAtMargin {
		forRetries -= q.margin
	}
	switch reserve := q.cfg.RenewalReserve; {
	case !q.retrying():
		if reserve > 0 && left > reserve { // a lost request must leave time to repeat the renewal
			limit = min(limit, left-reserve)
		}
	case q.timeouts.endAtMargin && forRetries/2 < limit:
		limit = max(forRetries/2, q.hedgeAfter(i), limit/4) // not below the time that the store is expected to need
	default:
		// The timeout doubles with each failed round, so that stores that have become slow can still renew the lease.
		// But a call on a dead connection uses its whole timeout and blocks the next one (I1). The timeout therefore
		// leaves half of the remaining time for further rounds. Beyond four times CallLimit, it also leaves time for a
		// release that has to wait for the call (I2).
		longest := min(max(4*limit, q.cfg.ReleaseLimit-limit), forRetries/2)
		limit = max(limit, min(limit<<q.timeouts.roundDoublings, longest))
	}
	if q.round.n == 1 { // a slow acquisition leaves too little time to fail a few rounds first
		limit = max(limit, min(q.limitAfterSlowGrant(&q.members[i]), left/2))
	}
	return limit
}

// limitAfterSlowGrant returns CallLimit, or twice the duration of the store's last call if that granted
// the lease's vote only after CallLimit. Otherwise such a lease could not be released.
func (q *Quorum) limitAfterSlowGrant(m *member) time.Duration {
	acquired := q.phase == PhaseHeld || q.phase == PhaseReleasing
	if acquired && m.outcome == Granted && m.took > q.cfg.CallLimit {
		return 2 * m.took
	}
	return q.cfg.CallLimit
}

// retriesAfterTimeout reports whether the lease is trying to acquire the lock, and would try again after a timeout.
func (l *Lease) retriesAfterTimeout() bool {
	acquiring := l.stage == StageWaiting || l.stage == StageAcquiring
	return acquiring && !l.once() && !l.cfg.FailOnOutage
}

// adjustLimit chooses the timeout of an acquisition's subsequent calls. It must not be called during an attempt.
func (l *Lease) adjustLimit(now clock.Instant) {
	switch g := &l.lag; {
	case l.cfg.Rule.Met(Full(l.cfg.Rule.N()) &^ g.stores): // a quorum responds within CallLimit
		g.step, g.timedOutSeq = 0, 0
		l.q.restoreCallLimit(now)
	case g.timedOutSeq > g.afterSeq: // the timeout of the current step was not enough
		g.step, g.afterSeq = (g.step+1)%uint8(len(limitDoublings)), l.q.seq
		l.q.timeouts.acquireDoublings = limitDoublings[g.step]
	}
}

// RestartCall gives a call in flight its whole timeout again, because its store has responded and the driver needs
// another round trip. The validity of a lease does not depend on that timeout.
func (l *Lease) RestartCall(now clock.Instant, store int, seq uint32) {
	m := &l.q.members[store]
	if !m.expects(seq) {
		return
	}
	m.footprint = max(m.footprint, footprintStored) // the first request has arrived, even if no later one does (I6)
	if l.acquireState != nil {
		l.evidence.restarted = l.evidence.restarted.With(store)
	}
	if m.overdue() {
		return
	}
	m.call.sent, m.call.limit = now, now.Add(m.call.limit.Sub(m.call.sent))
	m.slow, m.hedgeAt = false, now.Add(l.q.hedgeAfter(store))
	if m.awaited() {
		m.giveUpAt = min(m.call.limit, l.q.deadline())
	}
}
