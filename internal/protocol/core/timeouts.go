package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file adapts the timeout of a lease's calls, so that it works on stores that need more than CallLimit. For example,
// with a CallLimit of 1 s and stores that respond after 1.5 s, every attempt would time out. A waiting lease therefore
// doubles its timeout, and a held lease does so after each failed round of renewals. This does not affect safety, because
// validity counts from before a request was sent. I1 is an invariant in the package comment.

// timeouts holds the adaptations of one lease, from which [Quorum.callLimit] selects.
// To keep a held lease small, an acquisition holds its own [lag], and a promotion its own limit.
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

// maxRoundDoublings keeps the shift in extendLimit from overflowing.
const maxRoundDoublings = 10
