// Package calllimit tells the code that opens stores which CallLimit they will be used with, so that
// a client library's default timeouts need not cut a call short.
package calllimit

import (
	"context"
	"time"
)

type key struct{}

// With returns a context for quorum.Open that carries limit.
func With(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, key{}, limit)
}

// From returns the limit in ctx, or 0.
func From(ctx context.Context) time.Duration {
	limit, _ := ctx.Value(key{}).(time.Duration)
	return limit
}
