package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file selects the timeout of each call. It is normally CallLimit, but grows on slow stores (timeouts.go) and
// shrinks when time is short. For example, a request for a vote gets only 300 ms if its attempt ends then. A store that
// took 1.5 s to grant a vote despite a CallLimit of 1 s gets 3 s for the release.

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
	return q.timeouts.acquireLimit(q.cfg, q.ttl)
}

// lengthened reports whether the calls of an acquisition have a longer timeout than CallLimit.
func (q *Quorum) lengthened() bool { return q.acquireLimit() > q.cfg.CallLimit }

// extendLimit returns the timeout of a renewal or demotion in store i.
func (q *Quorum) extendLimit(now clock.Instant, i int) time.Duration {
	left := q.until.Sub(now)
	limit := renewalLimit(q.cfg, left)
	if q.retrying() {
		limit = q.timeouts.retryLimit(q.cfg, left, q.margin, q.hedgeAfter(i))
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
