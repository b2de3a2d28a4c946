package ticks

import (
	"context"
	"time"
)

type outageLimitKey struct{ job string }

// WithOutageLimit returns a context in which Locker.Once waits out each outage for at most limit
// before it runs a tick of job, regardless of FailOnOutage.
func WithOutageLimit(ctx context.Context, job string, limit time.Duration) context.Context {
	return context.WithValue(ctx, outageLimitKey{job}, limit)
}

// OutageLimit returns the limit that WithOutageLimit has set for job, or 0.
func OutageLimit(ctx context.Context, job string) time.Duration {
	limit, _ := ctx.Value(outageLimitKey{job}).(time.Duration)
	return limit
}
