// Package request has the request handling that all stores share: validation, timeouts, and errors
// that name the store, operation and key.
package request

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

const (
	// MaxKey is the default maximum key length in bytes.
	MaxKey = 512
	// MaxLabel is the maximum label length in bytes.
	MaxLabel = 256
	// MaxKeep is the maximum lifetime of a queue entry that is not refreshed.
	MaxKeep = core.KeepMax
)

// Verb names a store operation in errors. The verbs are a superset of core.Verb.
type Verb string

const (
	Acquire      Verb = "acquire"
	Extend       Verb = "extend"
	Release      Verb = "release"
	Inspect      Verb = "inspect"
	List         Verb = "list"
	Watch        Verb = "watch"
	ReadStep     Verb = "read step"
	ScanCounters Verb = "scan counters"
	Raise        Verb = "raise"
	ReadSets     Verb = "read sets"
	Serve        Verb = "serve"
	Value        Verb = "value"
)

// Validate returns an error if a store with these limits cannot execute the request. It repeats a
// Locker's checks, so that a store is safe to call directly. The error matches one of quorum's
// sentinel errors, and contains neither the store's name nor the owner's ID.
//
// Validate applies to operations on a key. Checks that depend on the store's record, such as the
// range of a floor, are left to the store.
func Validate(v Verb, r *quorum.Request, limits *quorum.Limits) error {
	if err := validateKey(r.Key, limits.MaxKey); err != nil {
		return err
	}
	if len(r.Label) > MaxLabel {
		return fmt.Errorf("%w: the label is %d bytes long; the maximum is %d", quorum.ErrInvalidOption, len(r.Label), MaxLabel)
	}
	if v == Release || v == Watch {
		return nil
	}
	if r.MaxTTL <= 0 {
		return fmt.Errorf("%w: MaxTTL must be positive, got %v", quorum.ErrInvalidTTL, r.MaxTTL)
	}
	if v == Inspect {
		return nil
	}
	return validateVote(v, r, limits)
}

func validateKey(key string, longest int) error {
	if longest == 0 {
		longest = MaxKey
	}
	switch {
	case key == "" || len(key) > longest:
		return fmt.Errorf("%w: the key is %d bytes long; it must be 1 to %d bytes", quorum.ErrInvalidKey, len(key), longest)
	case !utf8.ValidString(key):
		return fmt.Errorf("%w: %q is not valid UTF-8", quorum.ErrInvalidKey, key)
	case strings.IndexByte(key, 0) >= 0:
		return fmt.Errorf("%w: %q contains a NUL byte", quorum.ErrInvalidKey, key)
	}
	return nil
}

// validateVote checks the additional fields that Acquire and Extend use.
func validateVote(v Verb, r *quorum.Request, limits *quorum.Limits) error {
	if r.TTL <= 0 || r.TTL < limits.MinTTL || r.TTL > r.MaxTTL {
		return fmt.Errorf("%w: %v for key %q is not between %v and MaxTTL (%v)",
			quorum.ErrInvalidTTL, r.TTL, r.Key, limits.MinTTL, r.MaxTTL)
	}
	if r.Kind > quorum.KindForce || r.Mode > quorum.ModeShared || r.Wait > quorum.WaitQueue {
		return fmt.Errorf("%w: unknown kind %d, mode %d or wait kind %d", quorum.ErrInvalidOption, r.Kind, r.Mode, r.Wait)
	}
	needsFloor := v == Acquire && r.Kind == quorum.KindRepair
	if r.Floor < 0 || (needsFloor && r.Floor == 0) {
		return fmt.Errorf("%w: %v request for key %q has invalid floor %d", quorum.ErrInvalidOption, r.Kind, r.Key, r.Floor)
	}
	if v == Acquire && Queued(r) {
		return validateWaiter(r)
	}
	return nil
}

// validateWaiter checks the additional fields of a request that joins the queue.
func validateWaiter(r *quorum.Request) error {
	validKeep := r.Keep > 0 && r.Keep <= MaxKeep
	validClaim := r.Claim > 0 && r.Claim <= r.TTL
	if r.Ticket < 0 || !validKeep || !validClaim {
		return fmt.Errorf("%w: ticket %d must not be negative, keep %v must be in (0, %v], and claim %v must be in (0, %v]",
			quorum.ErrInvalidOption, r.Ticket, r.Keep, MaxKeep, r.Claim, r.TTL)
	}
	return nil
}

// Queued reports whether the owner of the request waits in the store's queue.
func Queued(r *quorum.Request) bool { return r.Wait == quorum.WaitTake || r.Wait == quorum.WaitQueue }

// OfRecord reports whether the verb operates on the store's record rather than a key.
func (v Verb) OfRecord() bool { return v == ReadStep || v == Raise || v == ReadSets || v == Serve }

// Member identifies a store in errors: {"etcd", "a"} is printed as "etcd store a".
type Member struct {
	Kind string // the backend, such as "redis" or "postgres"
	Name string // the name that all clients share
}

// Wrap adds the store, operation and key to err. key is empty for operations on the record.
func (m Member) Wrap(v Verb, key string, err error) error {
	if key == "" {
		return fmt.Errorf("%s store %s: %s: %w", m.Kind, m.Name, v, err)
	}
	return fmt.Errorf("%s store %s: %s %q: %w", m.Kind, m.Name, v, key, err)
}

// Unsent wraps the error of a request that was rejected before it was sent.
func (m Member) Unsent(err error) error {
	return quorum.Undelivered(fmt.Errorf("%s store %s: %w", m.Kind, m.Name, err))
}

// Invalid is like [Validate], but names the store and marks the error as undelivered.
func (m Member) Invalid(v Verb, r *quorum.Request, limits *quorum.Limits) error {
	if err := Validate(v, r, limits); err != nil {
		return m.Unsent(err)
	}
	return nil
}

// Bound applies a call's timeout to ctx, if limit is positive.
func Bound(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if limit <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, limit)
}

// Micros returns d in microseconds, rounded up, because a vote must last at least as long as
// requested.
func Micros(d time.Duration) int64 { return int64((d + time.Microsecond - 1) / time.Microsecond) }
