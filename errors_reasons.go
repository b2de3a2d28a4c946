package quorum

import (
	"context"
	"errors"
	"slices"

	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// The code that creates an OpError knows what the stores have responded, but often only its callers know what that means.
// For example, the attempt on a semaphore's last slot fails with "the lock is held". The search replaces that reason with
// "all 5 slots are in use" (becauseOf), and the end of Wait adds context.DeadlineExceeded (withEndCause). The votes stay
// the same. This file has those changes of an error's reasons, which decide what errors.Is matches.

// withReasons returns a copy of an [*OpError] to which edit has been applied, because several goroutines may report
// the same failure. It returns any other error unchanged, and so do the functions that are built on it.
func withReasons(err error, edit func(*OpError)) error {
	e, ok := err.(*OpError)
	if !ok {
		return err
	}
	edited := *e
	edited.reasons = slices.Clone(e.reasons)
	edit(&edited)
	return &edited
}

// becauseOf replaces the reasons of err.
func becauseOf(err error, reasons ...error) error {
	return withReasons(err, func(e *OpError) { e.reasons = reasons })
}

// withEndCause adds why, the reason for which a wait has ended, unless err matches it already.
func withEndCause(err, why error) error {
	if errors.Is(err, why) {
		return err
	}
	return withReasons(err, func(e *OpError) { e.reasons = append(e.reasons, why) })
}

// withoutDeadline removes context.DeadlineExceeded from err. A time limit that the library has set for one step
// must not look like the end of the caller's wait.
func withoutDeadline(err error) error {
	return withReasons(err, func(e *OpError) {
		e.reasons = slices.DeleteFunc(e.reasons, func(reason error) bool { return errors.Is(reason, context.DeadlineExceeded) })
	})
}

// withContextCause adds the cause of ctx to an error that matches the error of ctx.
func withContextCause(ctx context.Context, err error) error {
	if err == nil || ctx == nil || ctx.Err() == nil || !errors.Is(err, ctx.Err()) {
		return err
	}
	cause := context.Cause(ctx)
	if cause == ctx.Err() {
		return err
	}
	return withReasons(err, func(e *OpError) { e.reasons = append(e.reasons, contextCause{cause}) })
}

// contextCause wraps the cause of a context within an OpError. The cause can be the error of another
// lock, as in an errgroup. It then contributes only its message, so that it cannot turn an outage into
// contention. It never changes which of the context's errors the operation matches.
type contextCause struct{ err error }

func (e contextCause) Error() string { return e.err.Error() }

func (e contextCause) Is(target error) bool {
	isContextError := target == context.Canceled || target == context.DeadlineExceeded
	return !isContextError && !e.concernsLock() && errors.Is(e.err, target)
}

func (e contextCause) As(target any) bool { return !e.concernsLock() && errors.As(e.err, target) }

func (e contextCause) concernsLock() bool {
	return errors.As(e.err, new(*OpError)) || slices.ContainsFunc(sentinels, func(s error) bool { return errors.Is(e.err, s) })
}

// interrupted makes e match cause, the error of the context that ended the operation. A response
// that the caller did not wait for says nothing about its store, so e keeps matching [ErrNoQuorum]
// only if outage is set. If cause is nil, e is unchanged.
func (e *OpError) interrupted(cause error, outage bool) *OpError {
	if cause == nil {
		return e
	}
	if !outage {
		e.reasons = slices.DeleteFunc(e.reasons, func(reason error) bool { return reason == ErrNoQuorum })
	}
	e.reasons = append(e.reasons, cause)
	return e
}

// isOutage reports whether the stores that have failed rule out a quorum, whatever the outstanding
// responses are. errOf returns the error of a leaf.
func (c *CombinedStore) isOutage(errOf func(leaf int) error) bool {
	return !c.shape.IsQuorum(func(i int) bool {
		err := errOf(i)
		return err == nil || errors.Is(err, fanout.ErrPending)
	})
}
