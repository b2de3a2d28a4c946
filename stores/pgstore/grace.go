package pgstore

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file avoids a crash of PgBouncer 1.18 to 1.20 ("server in bad state"); Debian 12 has 1.18. Suppose that a waiter
// gives up while the store sends a test notification through the pooler. pgx would send a cancel request, and PgBouncer
// exits if a notification reaches a server connection that is being canceled. Such a statement therefore gets a short
// time to finish.

// maxGrace covers most round trips, and bounds the time by which a stalled statement delays Locker.Close.
const maxGrace = 100 * time.Millisecond

// gracePeriod is how long a statement may continue after a cancellation. The zero value lasts for maxGrace.
type gracePeriod struct {
	mu        sync.Mutex
	shortened time.Duration // replaces maxGrace unless it is 0, and never grows
}

// fitWithin shortens the period to half of a watch's Request.Limit, which is how long Locker.Close waits for
// the watch. The other half is for closing the connection. A limit of 0 is ignored.
func (g *gracePeriod) fitWithin(limit time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if half := limit / 2; half > 0 {
		g.shortened = min(half, cmp.Or(g.shortened, maxGrace))
	}
}

func (g *gracePeriod) length() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return cmp.Or(g.shortened, maxGrace)
}

// statementContext returns a context that is canceled one grace period after ctx, and has the same deadline.
// It returns ctx itself if graceful is false or ctx is already canceled.
func (s *Store) statementContext(ctx context.Context, graceful bool) (context.Context, context.CancelFunc) {
	if !graceful || ctx.Err() != nil {
		return ctx, func() {}
	}
	statement, cancel := delay.IgnoringCause(ctx, func(error) bool { return true })
	unlink := context.AfterFunc(ctx, func() { // ends with the statement
		delay.Sleep(statement, s.listener.grace.length())
		cancel()
	})
	return statement, func() {
		unlink()
		cancel()
	}
}
