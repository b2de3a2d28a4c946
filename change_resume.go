package quorum

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// A marshaled lease has no process that could move it during a membership change. For example, it is marshaled with votes
// in a and b, and resumed when {a, b, c} is halfway to {c, d, e}, so the joint set, which needs a quorum of both, would
// find too few votes. This file completes a move before the lease is marshaled, and chooses the set on which it is resumed.

// leaveOldSet tries to complete the lease's move to the joint set if a change has begun, even if the
// Locker has not noticed that yet. Only a valid lease can add the votes of the new stores, so Resume
// cannot do that once the old set is no longer served. After a failure, the lease is no worse off.
// The result is false if a change may have begun, and the lease still depends on the old set.
func (l *Lease) leaveOldSet(ctx context.Context) (upToDate bool) {
	c := l.locker.change.Load()
	if c == nil || !c.Active() {
		return true
	}
	l.d.Wake() // join the route of the change
	if !l.dependsOnOldSet() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, l.settings.releaseLimit)
	defer cancel()
	if at := c.Refresh(ctx); c.route.Load().target() == core.PositionOld {
		return at.Conclusive()
	}
	// One round requests the votes, the next may have to await them, and the last confirms a joint quorum.
	const rounds = 3
	for range rounds {
		if c.route.Load().target() == core.PositionOld || !l.dependsOnOldSet() {
			break
		}
		if err := l.Extend(ctx, min(l.confirmedTTL(), c.route.Load().joint.ttlLimit())); err != nil {
			break
		}
	}
	return !l.dependsOnOldSet()
}

func (l *Lease) confirmedTTL() time.Duration {
	l.d.Lock()
	defer l.d.Unlock()
	return l.machine.Quorum().TTL()
}

// fingerprint returns the set on which the lease can be resumed. The caller holds the driver's lock.
func (l *Lease) fingerprint() Fingerprint {
	if l.route != nil && l.machine.DependsOnOldSet() {
		return l.route.old.fingerprint
	}
	return l.backend().fingerprint
}

// reachNewSet reads the stage if a lease was marshaled on the new set, to which the Locker has not moved yet.
// Such a lease has no votes in the old stores, so the other sets would reject it. The result is false if the
// reading was inconclusive.
func (l *Locker) reachNewSet(ctx context.Context, set Fingerprint) (stageKnown bool) {
	if c := l.change.Load(); c != nil {
		if r := c.route.Load(); set == r.new.fingerprint && r.target() != core.PositionNew {
			return c.Refresh(ctx).Conclusive()
		}
	}
	return true
}

// mayOverlookNewSet reports whether a lease that was marshaled on the new set may be held there, although
// the votes of b deny it.
func (b *backend) mayOverlookNewSet(set Fingerprint, stageKnown bool, votes []Vote) bool {
	switch {
	case set == b.fingerprint:
		return false
	case b.to.Set == nil || set != b.locker.change.Load().route.Load().new.fingerprint: // b lacks the new stores, or they do not matter
		return !stageKnown
	}
	possible := core.MaskOf(votes, func(v Vote) bool { return v.Outcome != OutcomeNotHeld })
	return b.change.New.Met(possible)
}

// catchUpWith requests a reading of the stage if a lease was marshaled on the joint set, but resumed on the old
// one. Until the Locker has moved, a release misses the lease's votes in the added stores. Resume does not wait
// for the reading, because a hung store would delay it.
func (l *Locker) catchUpWith(set Fingerprint) {
	if c := l.change.Load(); c != nil {
		if r := c.route.Load(); set == r.joint.fingerprint && r.target() == core.PositionOld {
			c.RequestReading()
		}
	}
}

// backendToResume returns the set on which to resume a lease that was marshaled on the given set, and
// whether the lease can be resumed there. current is the Locker's set. Votes belong to an owner and
// not to a set, so a confirmation by any set of a change is valid. A lease of the old set may lack
// votes from the added stores, so it stays on that set for as long as the stores serve it.
func (l *Locker) backendToResume(current *backend, set Fingerprint) (*backend, bool) {
	c := l.change.Load()
	if c == nil {
		return current, set == current.fingerprint
	}
	switch r := c.route.Load(); {
	case set == r.joint.fingerprint, set == r.new.fingerprint:
		return current, true
	case set != r.old.fingerprint && !slices.Contains(c.earlier, set):
		return current, false
	case r.target() == core.PositionBridge:
		return r.old, true
	}
	return current, true
}
