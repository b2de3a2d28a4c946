package quorum

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// checkRequest validates a request without contacting any store, and returns the settings to use.
func (b *backend) checkRequest(ctx context.Context, key string, s *leaseSettings, isStep bool) (*leaseSettings, error) {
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
	return b.checkNested(ctx, key, s, isStep)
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
func (b *backend) checkNested(ctx context.Context, key string, s *leaseSettings, isStep bool) (*leaseSettings, error) {
	outer := b.heldBy(ctx, key)
	switch {
	case outer == nil || s.kind == KindForce || s.followUp:
		return s, nil
	case !isStep && isFollowUp(ctx, s.wait): // a call decides that for its steps, which have other contexts
		return s, nil
	case s.mode != ModeShared || outer.Mode() != ModeShared:
		return nil, errNested
	}
	inner := *s
	inner.nested = true
	return &inner, nil
}

// isFollowUp reports whether a call whose ctx derives from a lease may wait for that lease. For example, a
// handler starts a goroutine with context.WithoutCancel, and returns without waiting for it. A context does
// not reveal its parents, so a call with its own limit also waits; if it is nested, it fails at that limit.
func isFollowUp(ctx context.Context, wait time.Duration) bool {
	holder, ok := ctx.Value(holderKey{}).(context.Context)
	if !ok || wait == 0 {
		return false
	}
	deadline, limited := ctx.Deadline()
	holderDeadline, _ := holder.Deadline()
	endsWithHolder := ctx.Done() == holder.Done() || (limited && deadline.Equal(holderDeadline))
	detached := ctx.Done() == nil
	return !endsWithHolder && (detached || limited || wait > 0) && !inRunHolding()
}

// heldBy returns the held lease on key in these stores that ctx derives from, or nil.
func (b *backend) heldBy(ctx context.Context, key string) *Lease {
	for lease := leaseOf(ctx); lease != nil; lease = leaseOf(lease.values) {
		if lease.Key() == key && b.set.sharesStore(lease.backend().set) && lease.owned().Err() == nil {
			return lease.latest()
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
