package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file lengthens the timeout of an acquisition that keeps retrying, so that it succeeds on stores
// that need more than CallLimit. Validity is counted from the start of the attempt (I7), so a longer
// timeout does not affect safety. The first calls have the usual timeout, and so report an outage.

// limitDoublings holds how often CallLimit is doubled after each number of timeouts, and repeats. If the
// longest timeout does not help, the stores probably hang. A call on a dead connection blocks the next
// one (I1), so most calls then have the usual timeout, with which they notice a recovery sooner.
var limitDoublings = [...]uint8{0, 1, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}

// lag is what a waiting lease knows about stores that do not respond within CallLimit.
type lag struct {
	afterSeq uint32 // the last call that was sent before step changed
	stores   Mask   // their last call failed, or took longer than CallLimit
	step     uint8  // index into limitDoublings
	timedOut bool   // a call of this step has timed out
}

// noteLag records how long store i took for a call of an acquisition.
func (l *Lease) noteLag(now clock.Instant, i int, c call, a Response) {
	acquiring := l.stage == StageWaiting || l.stage == StageAcquiring
	if !acquiring || l.once || l.cfg.FailOnOutage {
		return
	}
	took, limit := now.Sub(c.sent), c.limit.Sub(c.sent)
	// A store's client may give up shortly before the timeout, or ignore it.
	timedOut := took > limit || (a.Outcome.failed() && took >= limit/4*3)
	// A release or the offer of a turn may need fewer round trips than a vote.
	provesPrompt := c.verb != Release && a.Outcome != Ready
	switch {
	case a.Outcome.failed() || took > l.cfg.CallLimit:
		l.lag.stores = l.lag.stores.With(i)
	case provesPrompt:
		l.lag.stores = l.lag.stores.Without(i)
	}
	hadCurrentLimit := c.seq > l.lag.afterSeq && limit >= l.q.acquireLimit() // a rollback or the end of an attempt has less
	l.lag.timedOut = l.lag.timedOut || (timedOut && hadCurrentLimit)
}

// adjustLimit chooses the timeout of subsequent calls. It must not be called during an attempt.
func (l *Lease) adjustLimit(now clock.Instant) {
	promptQuorum := l.cfg.Rule.Met(Full(len(l.q.members)) &^ l.lag.stores)
	switch {
	case promptQuorum:
		l.lag.step = 0
		l.q.restoreCallLimit(now)
	case l.lag.timedOut:
		l.lag.step = (l.lag.step + 1) % uint8(len(limitDoublings))
		l.lag.afterSeq = l.q.seq
		l.q.failedRounds = limitDoublings[l.lag.step]
	}
	l.lag.timedOut = false
}

// acquireLimit returns the timeout of a request for a vote or for a place in a queue. It does not grow
// beyond a third of the TTL, because the lease could not be renewed on slower stores.
func (q *Quorum) acquireLimit() time.Duration {
	if q.Promoting() {
		return q.promotion.limit
	}
	limit := q.cfg.CallLimit
	if q.round.n > 0 { // failedRounds concerns renewals
		return limit
	}
	return max(limit, min(limit<<q.failedRounds, q.ttl/3))
}

// promotionLimit returns the timeout for the calls of a promotion. It allows for twice the response time of the
// round that counted the readers, because a conversion that times out costs the reader its vote.
func (q *Quorum) promotionLimit() time.Duration {
	return max(q.cfg.CallLimit, min(2*q.quorumRoundTrip(), q.cfg.AttemptTimeout/3))
}

// lengthened reports whether the calls of an acquisition have a longer timeout than CallLimit.
func (q *Quorum) lengthened() bool { return q.acquireLimit() > q.cfg.CallLimit }

// limitAfterSlowGrant returns CallLimit, or twice the duration of the store's last call if that granted
// the lease's vote only after CallLimit. Otherwise such a lease could not be released.
func (q *Quorum) limitAfterSlowGrant(m *member) time.Duration {
	acquired := q.phase == PhaseHeld || q.phase == PhaseReleasing
	if acquired && m.outcome == Granted && m.took > q.cfg.CallLimit {
		return 2 * m.took
	}
	return q.cfg.CallLimit
}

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
