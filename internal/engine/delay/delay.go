// Package delay provides waits that a context ends.
package delay

import (
	"context"
	"time"
)

// Sleep waits for d, and returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// UntilClosed waits until c is closed, which takes precedence over a canceled ctx.
func UntilClosed(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
	case <-ctx.Done():
	}
	if IsClosed(c) {
		return nil
	}
	return ctx.Err()
}

// IsClosed reports, without waiting, whether c is closed. Nothing may be sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// IgnoringCause returns a context that is done when ctx is, unless ignores returns true for
// the cause. The deadline of ctx applies in either case.
func IgnoringCause(ctx context.Context, ignores func(cause error) bool) (context.Context, context.CancelFunc) {
	detached, stop := context.WithoutCancel(ctx), func() {}
	deadline, timed := ctx.Deadline()
	if timed {
		detached, stop = context.WithDeadline(detached, deadline)
	}
	detached, cancel := context.WithCancel(detached)
	unlink := context.AfterFunc(ctx, func() { // ends immediately
		ignored := ignores(context.Cause(ctx))
		timedOut := timed && ctx.Err() == context.DeadlineExceeded // detached reaches the same deadline
		if !ignored && !timedOut {
			cancel()
		}
	})
	return detached, func() { unlink(); cancel(); stop() }
}
