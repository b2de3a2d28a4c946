package pgstore

import (
	"context"
	"time"
)

// This file lets the statements of a delivery test finish after a cancellation. Interrupting one makes pgx close
// the connection and send a cancel request, which can crash PgBouncer 1.18 if a notification arrives at the same time.

const maxGrace = 100 * time.Millisecond

// limitGrace records the timeout of a watch, or ignores 0. Locker.Close waits for its watches only that long.
func (l *listener) limitGrace(limit time.Duration) {
	if limit <= 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.minLimit == 0 || limit < l.minLimit {
		l.minLimit = limit
	}
}

// grace returns the grace period for a statement of a delivery test.
func (l *listener) grace(proxied bool) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !proxied:
		return 0
	case l.minLimit == 0:
		return maxGrace
	}
	return min(l.minLimit/2, maxGrace)
}

// withGrace returns the context for a statement that may continue for the grace period after ctx is canceled,
// but not beyond the deadline of ctx. If ctx is already canceled, so is the result.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	if grace <= 0 || ctx.Err() != nil {
		return ctx, func() {}
	}
	detached, stop := context.WithoutCancel(ctx), func() {}
	if deadline, ok := ctx.Deadline(); ok {
		detached, stop = context.WithDeadline(detached, deadline)
	}
	statement, cancel := context.WithCancel(detached)
	unlink := context.AfterFunc(ctx, func() { // ends with the statement
		pause(statement, grace)
		cancel()
	})
	return statement, func() {
		unlink()
		cancel()
		stop()
	}
}
