package quorum

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// checkRequest validates a request without contacting any store, and returns the settings to use.
func (b *backend) checkRequest(ctx context.Context, key string, s *leaseSettings) (*leaseSettings, error) {
	s = b.limitDefaultTTL(s)
	if s != &b.locker.defaults { // New has checked the defaults
		if err := s.check(&b.backendConfig); err != nil {
			return nil, err
		}
	}
	if err := checkKey(key, b.set.Limits().MaxKey); err != nil {
		return nil, err
	}
	if err := checkContext(ctx); err != nil {
		return nil, err
	}
	return b.checkNested(ctx, key, s)
}

// limitDefaultTTL caps the Locker's default TTL, which a membership change can make too long. A TTL
// that the caller chose is left for check to reject.
func (b *backend) limitDefaultTTL(s *leaseSettings) *leaseSettings {
	if s.ttl > b.ttlLimit() && (!s.ownTTL || s.ttl == b.locker.callDefaults().ttl) {
		return s.limitTTL(b.ttlLimit())
	}
	return s
}

// checkKey rejects a key that a store could confuse with another.
func checkKey(key string, limit int) error {
	switch {
	case key == "":
		return fmt.Errorf("%w: must not be empty", ErrInvalidKey)
	case len(key) > limit:
		return fmt.Errorf("%w: length of %d bytes exceeds the stores' limit of %d", ErrInvalidKey, len(key), limit)
	case !utf8.ValidString(key):
		return fmt.Errorf("%w: must be valid UTF-8", ErrInvalidKey)
	case strings.ContainsRune(key, 0):
		return fmt.Errorf("%w: must not contain a NUL byte", ErrInvalidKey)
	}
	return nil
}

// checkNested rejects acquiring a lock that the call chain already holds. Shared locks may nest,
// but the inner one must not queue behind a writer, which is waiting for the outer one. Force
// takes the lock even from its own caller, and follow-up work waits like any other call.
func (b *backend) checkNested(ctx context.Context, key string, s *leaseSettings) (*leaseSettings, error) {
	outer := b.heldBy(ctx, key)
	switch {
	case outer == nil || s.kind == KindForce || s.relation == relationDetached:
		return s, nil
	case s.mode == ModeShared && outer.Mode() == ModeShared:
		inner := *s
		inner.nested = true
		return &inner, nil
	case s.relation == relationLimited:
		return s, nil
	}
	return nil, errNested
}

// relation says whether the holders of the leases in a call's context may be waiting for that call.
type relation uint8

const (
	relationNested   relation = iota // they may, and the call could wait forever; also if there are none
	relationLimited                  // they may, but the call has its own limit, at which a deadlock would end
	relationDetached                 // they have left the call to run on its own, as follow-up work
)

// relatedTo returns s with the relation of a call that has the context ctx. For example, a handler starts
// a goroutine with context.WithoutCancel, and returns without waiting for it.
func (s *leaseSettings) relatedTo(ctx context.Context) *leaseSettings {
	if ctx == nil || s.wait == 0 { // checkRequest rejects the former
		return s
	}
	holder, ok := ctx.Value(holderKey{}).(context.Context)
	if !ok {
		return s
	}
	deadline, limited := ctx.Deadline()
	holderDeadline, _ := holder.Deadline()
	if endsWithHolder := ctx.Done() == holder.Done() || (limited && deadline.Equal(holderDeadline)); endsWithHolder || inRunHolding() {
		return s
	}
	related := *s
	switch {
	case ctx.Done() == nil && !holdsWithoutFunction(ctx): // otherwise the caller may be that holder itself
		related.relation = relationDetached
	case limited || s.wait > 0:
		related.relation = relationLimited
	}
	return &related
}

// heldBy returns the held lease on key in these stores that ctx derives from, or nil. It ignores the
// leases from which the work has been detached.
func (b *backend) heldBy(ctx context.Context, key string) *Lease {
	for lease := leaseOf(ctx); lease != nil; lease = leaseOf(lease.values) {
		if lease.Key() == key && b.set.sharesStore(lease.backend().set) && lease.owned().Err() == nil {
			return lease.latest()
		}
		if lease.settings.relation == relationDetached {
			break
		}
	}
	return nil
}

// heldKeys returns the keys of the held leases that ctx derives from, outermost first. It takes no
// lock, so the caller may hold that of a driver.
func heldKeys(ctx context.Context) (keys []string) {
	for lease := leaseOf(ctx); lease != nil; lease = leaseOf(lease.values) {
		latest := lease.latest()
		listed := latest != lease && slices.Contains(keys, lease.Key()) // the successor may derive from the reader
		if latest.Remaining() > 0 && !listed {
			keys = append(keys, lease.Key())
		}
	}
	slices.Reverse(keys)
	return keys
}

// errNested is returned by an Acquire that would deadlock on its caller's lease.
var errNested = &specificError{
	"already held by the caller: the context is derived from a lease on this key, so waiting would deadlock", ErrHeld,
}
