package quorum

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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
	var contended, own core.Mask
	for i, v := range rejection.Votes {
		if v.Outcome == OutcomeContended {
			contended = contended.With(i)
		}
	}
	var all []leftover
	for _, lease := range b.locker.leases.All() {
		if lease.Key() != rejection.Key || lease.backend() != b {
			continue
		}
		if lease.Remaining() > 0 {
			return false
		}
		all = append(all, leftover{backend: b, label: lease.settings.label, stores: lease.leftovers()})
	}
	for _, left := range append(all, b.locker.unreleased.of(rejection.Key, b.locker.defaults.clock.Now())...) {
		label := b.locker.label(left.label)
		for i, v := range rejection.Votes {
			if left.backend == b && left.stores.Has(i) && !namesOtherHolder(v, label) {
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
func (l *Lease) leftovers() core.Mask {
	l.d.Lock()
	defer l.d.Unlock()
	return l.leftoverStores()
}

// leftoverStores is leftovers for a caller that holds the driver's lock.
func (l *Lease) leftoverStores() core.Mask {
	releaseFailed := l.release != nil && l.release.completed() && errors.Is(l.release.err, ErrNoQuorum)
	if l.machine.Stage() != core.StageFailed && !releaseFailed {
		return 0
	}
	if l.abandoned != 0 {
		return core.Mask(l.releasing.Load()) & l.abandoned
	}
	return core.Mask(l.releasing.Load()) // a later acknowledgement may have overtaken the rejection
}

// unacknowledged returns the stores that have yet to acknowledge the lease's release or rollback.
// The caller holds the driver's lock.
func (l *Lease) unacknowledged() core.Mask {
	return core.Full(len(l.backend().set.members)) &^ l.machine.Quorum().ReleaseState().Responded
}

// rememberLeftovers records the votes that the lease has given up on, or forgets them if a repeated
// release has succeeded. The caller holds the driver's lock.
func (l *Lease) rememberLeftovers() {
	if stores := l.leftoverStores() & l.abandoned; stores != 0 {
		now := l.d.Now()
		until := now.Add(2 * l.settings.ttl) // Consul can take twice the TTL
		l.locker.unreleased.add(l.Key(), leftover{l.backend(), l.settings.label, stores, until}, now)
	} else if l.release != nil && l.release.again {
		l.locker.unreleased.forget(l.Key())
	}
}

// leftover describes the votes on a key that the Locker has stopped trying to remove. It does not refer
// to their leases, which would retain the callers' contexts.
type leftover struct {
	backend *backend
	label   string
	stores  core.Mask
	until   clock.Instant // when they have expired
}

// unreleasedVotes remembers leftovers until they expire. Its size is proportional to the number of keys
// and labels that an outage has affected within two TTLs. Its zero value is ready for use, also under
// the lock of a driver.
type unreleasedVotes struct {
	inUse atomic.Bool // byKey is not empty; it keeps healthy acquisitions from taking mu

	mu      sync.Mutex
	byKey   map[string][]leftover
	sweepAt clock.Instant
}

// sweepInterval is the minimum time between two searches for expired leftovers.
const sweepInterval = 5 * time.Second

func (u *unreleasedVotes) add(key string, added leftover, now clock.Instant) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sweep(now)
	if u.byKey == nil {
		u.byKey, u.sweepAt = map[string][]leftover{}, now.Add(sweepInterval)
		u.inUse.Store(true)
	}
	all := u.byKey[key]
	for i, e := range all {
		if e.backend == added.backend && e.label == added.label && e.stores == added.stores {
			all[i].until = max(e.until, added.until)
			return
		}
	}
	u.byKey[key] = append(all, added)
}

// of returns the leftovers of key that may not have expired.
func (u *unreleasedVotes) of(key string, now clock.Instant) []leftover {
	if !u.inUse.Load() {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sweep(now)
	return withoutExpired(slices.Clone(u.byKey[key]), now)
}

// forget is called when the leftovers of key are known not to block it anymore.
func (u *unreleasedVotes) forget(key string) {
	if !u.inUse.Load() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.byKey, key)
	u.freeIfEmpty()
}

func (u *unreleasedVotes) sweep(now clock.Instant) {
	if now < u.sweepAt {
		return
	}
	u.sweepAt = now.Add(sweepInterval)
	for key, all := range u.byKey {
		if live := withoutExpired(all, now); len(live) > 0 {
			u.byKey[key] = live
		} else {
			delete(u.byKey, key)
		}
	}
	u.freeIfEmpty()
}

func (u *unreleasedVotes) freeIfEmpty() {
	if len(u.byKey) == 0 {
		u.byKey = nil
		u.inUse.Store(false)
	}
}

func withoutExpired(all []leftover, now clock.Instant) []leftover {
	return slices.DeleteFunc(all, func(e leftover) bool { return now >= e.until })
}
