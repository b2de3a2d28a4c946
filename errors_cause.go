package quorum

import (
	"context"
	"errors"
	"slices"
)

// withContextCause adds the cause of ctx to an error that matches the error of ctx.
func withContextCause(ctx context.Context, err error) error {
	if ctx == nil || ctx.Err() == nil || !errors.Is(err, ctx.Err()) {
		return err
	}
	cause := context.Cause(ctx)
	if cause == ctx.Err() {
		return err
	}
	return withReasons(err, func(e *OpError) { e.reasons = append(e.reasons, contextCause{cause}) })
}

// sentinels lists the errors with which this package describes the outcome of an operation.
var sentinels = []error{
	ErrHeld, ErrNoQuorum, ErrExpired, ErrMismatch, ErrNotRun, ErrTickTooOld, ErrNotRemembered, ErrLost, ErrReleased, ErrNotHeld,
	ErrNotWritable, ErrClosed, ErrInvalidKey, ErrInvalidTTL, ErrInvalidOption, ErrUnsupported,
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
