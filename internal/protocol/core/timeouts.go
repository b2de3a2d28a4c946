package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file adapts the timeout of a lease's calls, so that it works on stores that need more than CallLimit. For example,
// with a CallLimit of 1 s and stores that respond after 1.5 s, every attempt would time out. A waiting lease therefore
// doubles its timeout, and a held lease does so after each failed round of renewals. This does not affect safety, because
// validity counts from before a request was sent. I1 and I2 are invariants in the package comment.

// timeouts holds the adaptations of one lease, from which [Quorum.callLimit] selects.
// To keep a held lease small, an acquisition holds its own [lag], and a promotion the result of promotionLimit.
type timeouts struct {
	acquireDoublings uint8 // how often CallLimit is doubled for an acquisition
	roundDoublings   uint8 // how often it is doubled for a round: once for each consecutive failed round
	endAtMargin      bool  // a round has failed without a timeout, so retries must fit before the lease's margin
}

// stopDoubling returns to CallLimit for subsequent calls, and reports whether it was doubled for any.
func (t *timeouts) stopDoubling() bool {
	doubled := t.acquireDoublings > 0 || t.roundDoublings > 0
	t.acquireDoublings, t.roundDoublings = 0, 0
	return doubled
}

// limitDoublings holds how often CallLimit is doubled after each number of timeouts, and repeats. If the
// longest timeout does not help, the stores probably hang. A call on a dead connection blocks the next
// one (I1), so most calls then have the usual timeout, with which they notice a recovery sooner.
var limitDoublings = [...]uint8{0, 1, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}

// lag is what a waiting lease knows about stores that do not respond within CallLimit.
type lag struct {
	afterSeq    uint32 // the last call that was sent before step changed
	timedOutSeq uint32 // the last call that has used up the whole timeout of its step
	stores      Mask   // their last call failed, or took longer than CallLimit
	step        uint8  // index into limitDoublings
}

// note records how long store i took for a call of an acquisition. current is the timeout of new calls.
func (g *lag) note(cfg *Config, now clock.Instant, i int, c call, outcome Outcome, current time.Duration) {
	took := now.Sub(c.sent)
	limit := c.limit.Sub(c.sent)
	// A store's client may give up shortly before the timeout, or ignore it.
	timedOut := took > limit || (outcome.failed() && took >= limit/4*3)
	// A release or the offer of a turn may need fewer round trips than a vote.
	provesPrompt := c.verb != Release && outcome != Ready
	switch {
	case outcome.failed() || took > cfg.CallLimit:
		g.stores = g.stores.With(i)
	case provesPrompt:
		g.stores = g.stores.Without(i)
	}
	if timedOut && limit >= current { // a rollback or the end of an attempt has less time
		g.timedOutSeq = max(g.timedOutSeq, c.seq)
	}
}

// acquireLimit returns the timeout of a request for a vote or for a place in a queue. The first calls have the
// usual timeout, and so report an outage. It does not grow beyond a third of the TTL, because the lease could
// not be renewed on slower stores.
func (t *timeouts) acquireLimit(cfg *Config, ttl time.Duration) time.Duration {
	return max(cfg.CallLimit, min(cfg.CallLimit<<t.acquireDoublings, ttl/3))
}

// promotionLimit returns the timeout for the calls of a promotion. It allows for twice the response time of the
// round that counted the readers, because a conversion that times out costs the reader its vote.
func promotionLimit(cfg *Config, roundTrip time.Duration) time.Duration {
	return max(cfg.CallLimit, min(2*roundTrip, cfg.AttemptTimeout/3))
}

// maxRoundDoublings keeps the shift in retryLimit from overflowing.
const maxRoundDoublings = 10

// renewalLimit returns the usual timeout of a renewal or demotion, for a lease that has the given validity left.
// It shortens CallLimit if a lost request would otherwise leave no time to repeat the renewal.
func renewalLimit(cfg *Config, left time.Duration) time.Duration {
	available := left - cfg.RenewalReserve
	if cfg.RenewalReserve == 0 || available <= 0 {
		return cfg.CallLimit
	}
	return min(cfg.CallLimit, available)
}

// retryLimit replaces renewalLimit after a failed round. It doubles CallLimit with each failed round, so that
// stores that have become slow can still renew the lease.
//
// A call on a dead connection uses its whole timeout and blocks the next one (I1). The timeout
// therefore leaves half of the lease's remaining time for further rounds. Beyond four times
// CallLimit, it also leaves time for a release that has to wait for the call (I2).
//
// While every round has timed out, the stores may only be slow, and need the time that a margin would take.
// After any other failure, the remaining time ends at the margin. The timeout may then fall below
// CallLimit, though not below the time that the store is expected to need.
func (t *timeouts) retryLimit(cfg *Config, left, margin, expected time.Duration) time.Duration {
	limit := cfg.CallLimit
	if t.endAtMargin {
		left -= margin
	}
	half := left / 2
	if t.endAtMargin && half < limit {
		return max(half, expected, limit/4)
	}
	longest := min(max(4*limit, cfg.ReleaseLimit-limit), half)
	return max(limit, min(limit<<t.roundDoublings, longest))
}
