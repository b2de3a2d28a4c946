package pgstore

import (
	"context"
	"time"
)

// withGrace returns the context for a statement that may continue for grace after ctx is canceled, but not
// beyond the deadline of ctx. If ctx is already canceled, so is the result.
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
