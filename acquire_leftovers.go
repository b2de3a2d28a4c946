package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/engine/leftovers"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// A store keeps the vote of a released lock or an abandoned attempt until the release arrives, and rejects
// other attempts in the meantime. Such a rejection does not show that anybody holds the lock. This file
// reports the Locker's releases to internal/engine/leftovers, and handles the attempts that meet them.

// errLeftovers replaces ErrHeld if the Locker could not remove its own votes in time.
var errLeftovers = &specificError{
	"the stores have not acknowledged this client's release of its earlier votes; try again", ErrNoQuorum,
}

// trackLeftovers reports the progress of the lease's release or rollback to the registry and to onWithdrawn.
// orphaned means that no caller of Release is waiting for it. The caller holds the driver's lock.
func (l *Lease) trackLeftovers(orphaned bool) {
	if l.settings.onWithdrawn != nil && l.machine.Quorum().ReleaseState().Decided {
		l.settings.onWithdrawn()
	}
	votes := l.machine.Leftovers()
	repeats := l.pending != nil && l.pending.retry.followsRejection()
	if ordinaryLoser := votes.Lost && votes.Failed == 0 && !repeats; ordinaryLoser && l.leftovers == nil {
		return // otherwise the contenders for a held lock would keep waiting for each other
	}
	l.leftovers = l.backend().leftovers.Update(l.leftovers, votes, orphaned)
}

// handOverLeftovers lets the backend retry the release of a lease that is done, if its votes block the lock.
// The caller holds the driver's lock.
func (l *Lease) handOverLeftovers() {
	if l.leftovers == nil {
		return
	}
	resumed := l.settings.resumes // its data may be resumed again, and a later release would remove that holder's votes
	switch registry, blocks := l.backend().leftovers, l.machine.LeftoversBlock(); {
	case resumed && blocks:
		registry.Freeze(l.leftovers)
	case resumed:
		l.leftovers = registry.Update(l.leftovers, core.Leftovers{}, true)
	case blocks && !l.locker.isClosed():
		registry.TakeOver(l.leftovers)
	default:
		registry.Remember(l.leftovers)
	}
}

// rejectedCounter returns the counter in a store's latest rejection, or 0. The caller holds the driver's lock.
func (l *Lease) rejectedCounter(store int) int64 {
	if refused, ok := errors.AsType[*RefusedError](l.d.Last(store).Err); ok {
		return refused.Counter
	}
	return 0
}

func (l *Lease) asRejected() leftovers.Rejected {
	return leftovers.Rejected{Key: l.Key(), Mark: l.pending.mark, Quorum: l.machine.Quorum(), Rule: l.backend().set.shape.Rule}
}

// singleAttemptBlockage returns the blockage of a lease that does not wait.
func (l *Lease) singleAttemptBlockage() leftovers.Blockage {
	rejected, registry := l.asRejected(), l.backend().leftovers
	if !l.pending.awaitedReleases {
		rejected.Mark = registry.Mark()
	}
	return registry.Blockage(rejected, l.rejectedCounter, l.pending.atStart)
}

// noteObstruction records a waiter's obstruction, if any, and hurries its removal. The caller holds the driver's lock.
func (l *Lease) noteObstruction(now clock.Instant) {
	latest := l.backend().leftovers.Obstruction(now, l.asRejected(), l.rejectedCounter)
	l.pending.obstruction = cmp.Or(latest, l.pending.obstruction)
}

// finalObstruction returns the latest obstruction of a wait that has ended.
func (l *Lease) finalObstruction(now clock.Instant) leftovers.Obstruction {
	if !l.pending.obstruction.Failed { // without a fault, only a rollback that is still pending counts
		l.pending.obstruction = leftovers.Obstruction{}
	}
	l.noteObstruction(now)
	return l.pending.obstruction
}

// blameLeftovers turns a rejection into an outage of the stores that have not acknowledged a release.
func (b *backend) blameLeftovers(f failure, stores core.Mask) *failure {
	f.reason = reasonLeftovers
	f.report.Votes = slices.Clone(f.report.Votes)
	for i, v := range f.report.Votes {
		if stores.Has(i) {
			cause := cmp.Or(b.leftovers.Err(i), fanout.ErrPending)
			f.report.Votes[i] = Vote{Store: v.Store, Outcome: OutcomeUnknown, Err: fmt.Errorf("release: %w", cause)}
		}
	}
	return f.build()
}

// awaitReleases waits until a single attempt that has met the Locker's own votes is worth repeating. If it
// returns false, it has set the failure of the call.
//
// Only the releases that had begun by the first rejection count, so later calls cannot starve this one.
// The first retry needs only a quorum without such votes, because a slow minority must not delay it.
func (a *acquisition) awaitReleases() bool {
	b, blocked, first := a.backend, a.pending.blocked, !a.pending.awaitedReleases
	if first {
		a.pending.mark, a.blockedAt = b.leftovers.Mark(), a.settings.clock.Now()
	}
	remaining, limit := blocked.Own, b.callLimit(a.settings)
	if a.settings.leftoverWait > 0 {
		limit = min(limit, a.settings.leftoverWait)
	}
	if b.leftovers.Pending(a.key, a.pending.mark).Frozen&blocked.Own != 0 {
		limit = 0 // nothing will remove that vote
	}
	removed := b.leftovers.Await(a.ctx, leftovers.Wait{
		Key: a.key, Mark: a.pending.mark, Stores: blocked.Own, Abort: a.locker.leases.Closing,
		Limit: limit - a.settings.clock.Now().Sub(a.blockedAt),
		Enough: func(pending core.Mask) bool {
			remaining = blocked.Own & pending
			return remaining == 0 || (first && b.set.shape.Rule.Met(blocked.Usable&^pending))
		},
	})
	if removed {
		if a.settings.onUnblocked != nil {
			a.settings.onUnblocked()
		}
		a.pending.blocked.Own = remaining
		return true
	}
	switch {
	case a.ctx.Err() != nil:
		a.replaceFailure(reasonNone, a.ctx.Err())
	case a.locker.isClosed():
		a.replaceFailure(reasonNone, ErrClosed)
	default:
		f := *a.failure
		f.report.Took = a.settings.clock.Now().Sub(a.begin)
		a.failure = b.blameLeftovers(f, remaining)
	}
	return false
}
