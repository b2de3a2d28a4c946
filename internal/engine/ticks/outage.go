package ticks

import (
	"context"
	"time"
)

type outageLimitKey struct{ job string }

// WithOutageLimit returns a context in which Locker.Once waits out each outage for at most limit before it runs job,
// regardless of FailOnOutage. A scheduler may wait for a holder until the next run is due, which can be a day away, but
// should report an outage within minutes. This is a context value because Once has no public option for it.
func WithOutageLimit(ctx context.Context, job string, limit time.Duration) context.Context {
	return context.WithValue(ctx, outageLimitKey{job}, limit)
}

// OutageLimit returns the limit that WithOutageLimit has set for job, or 0.
func OutageLimit(ctx context.Context, job string) time.Duration {
	limit, _ := ctx.Value(outageLimitKey{job}).(time.Duration)
	return limit
}
