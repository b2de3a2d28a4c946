package quorum

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// If every store is in quarantine or has a different quorum configuration, the client may list new stores that no
// membership change has added, which is a mismatch. The stores in quarantine may also have restarted while
// the others have missed a change, which is an outage. This file distinguishes the two cases.

// mayBeOutage reports whether f, which may be nil, is a mismatch that depends on stores in quarantine.
func (f *failure) mayBeOutage() bool {
	return f != nil && f.reason == reasonMismatch && hasQuarantine(f.report.Votes)
}

func hasQuarantine(votes []Vote) bool {
	return slices.ContainsFunc(votes, func(v Vote) bool { return v.Outcome == OutcomeQuarantined || hasQuarantine(v.Votes) })
}

// awaitLaggingStores reads the stores' configurations. If that shows an outage, it replaces the failure of the call,
// and reports whether the caller waits for another attempt.
func (a *acquisition) awaitLaggingStores() bool {
	b, ctx, pause := a.backend, a.ctx, stagePause
	if slices.ContainsFunc(b.set.leaves, func(s Store) bool { return !implements[Membership](s) }) {
		return false // no membership change has led to this set, and the reading could never confirm the mismatch
	}
	if a.wait > 0 {
		left := max(a.wait-a.settings.clock.Now().Sub(a.begin), 0)
		limited, cancel := context.WithTimeout(ctx, left)
		defer cancel()
		ctx, pause = limited, min(pause, left)
	}
	isQuorum := func(stores core.Mask) bool { return b.set.shape.IsQuorum(stores.Has) }
	if core.ConfirmsMismatch(isQuorum, b.recovery.Request.Set, b.recovery.ServedSets(ctx, b.recovery.Stores)) {
		return false
	}
	a.failure, a.interruption = cmp.Or(a.interruption, a.failure).replacedBy(reasonNoQuorum), nil
	if err := ctx.Err(); err != nil {
		a.failure = a.failure.endedBy(err)
		return false
	}
	return a.settings.wait != 0 && !a.settings.failOnOutage && a.pauseUpTo(pause)
}
