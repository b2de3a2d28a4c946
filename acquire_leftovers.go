package quorum

import (
	"errors"
	"sync"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
)

// An outage can leave votes behind that no holder uses: those of an attempt whose responses were lost,
// and those of a release that failed. The stores reject other attempts until the Locker has removed
// them. Such a rejection is part of the outage, and does not show that another owner holds the lock.

// errLeftovers replaces ErrHeld in such a rejection.
var errLeftovers error = &specificError{
	"the stores may still have votes that this client left behind during an outage; try again", ErrNoQuorum,
}

// blockedByLeftovers reports whether an attempt that was rejected might have had a quorum without
// the Locker's leftover votes. The caller holds no driver's lock.
func (b *backend) blockedByLeftovers(rejection *OpError) bool {
	var contended, own core.Set
	for i, v := range rejection.Votes {
		if v.Outcome == OutcomeContended {
			contended = contended.With(i)
		}
	}
	for _, lease := range append(b.locker.leases.All(), b.locker.unreleased.of(rejection.Key)...) {
		if lease.Key() != rejection.Key || lease.backend() != b {
			continue
		}
		if lease.Remaining() > 0 {
			return false
		}
		stores, label := lease.leftovers(), b.locker.label(lease.settings.label)
		for i, v := range rejection.Votes {
			if stores.Has(i) && !namesOtherHolder(v, label) {
				own = own.With(i)
			}
		}
	}
	others := contended &^ own
	return contended&own != 0 && b.set.shape.Rule.Met(core.Full(len(rejection.Votes))&^others)
}

// namesOtherHolder reports whether a store has rejected a request because of a holder with another label.
func namesOtherHolder(v Vote, label string) bool {
	var refused *RefusedError
	return errors.As(v.Err, &refused) && refused.Label != "" && refused.Label != label
}

// leftovers returns the stores that may still have a vote after the lease's acquisition or release has failed.
func (l *Lease) leftovers() core.Set {
	l.d.Lock()
	defer l.d.Unlock()
	releaseFailed := l.release != nil && l.release.completed() && errors.Is(l.release.err, ErrNoQuorum)
	if l.machine.Stage() != core.StageFailed && !releaseFailed {
		return 0
	}
	if l.abandoned != 0 {
		return core.Set(l.releasing.Load()) & l.abandoned
	}
	return core.Set(l.releasing.Load()) // a later acknowledgement may have overtaken the rejection
}

// unacknowledged returns the stores that have yet to acknowledge the lease's release or rollback.
// The caller holds the driver's lock.
func (l *Lease) unacknowledged() core.Set {
	return core.Full(len(l.backend().set.members)) &^ l.machine.Quorum().ReleaseState().Responded
}

// unreleasedLeases remembers leases whose release or rollback was given up after ReleaseLimit, until
// their votes have expired. Its zero value is ready for use, also under the lock of a driver.
type unreleasedLeases struct {
	mu      sync.Mutex
	entries []unreleasedLease // oldest first
}

type unreleasedLease struct {
	lease *Lease
	until clock.Instant
}

func (u *unreleasedLeases) add(l *Lease) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dropExpired()
	u.entries = append(u.entries, unreleasedLease{l, l.d.Now().Add(2 * l.settings.ttl)}) // Consul can take twice the TTL
}

func (u *unreleasedLeases) of(key string) (leases []*Lease) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dropExpired()
	for _, e := range u.entries {
		if e.lease.Key() == key && !e.expired() {
			leases = append(leases, e.lease)
		}
	}
	return leases
}

func (e unreleasedLease) expired() bool { return e.lease.d.Now() >= e.until }

func (u *unreleasedLeases) dropExpired() {
	for len(u.entries) > 0 && u.entries[0].expired() {
		u.entries[0] = unreleasedLease{}
		u.entries = u.entries[1:]
	}
}
