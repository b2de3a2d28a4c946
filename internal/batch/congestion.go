package batch

import (
	"context"
	"sync/atomic"
)

// Congestion lets a store tell the sender of an acquisition that the client's writes to the key have
// recently conflicted with those of others. It is only advice. The zero value is ready to use.
type Congestion struct{ reported atomic.Bool }

// IsReported reports whether a store has called [ReportCongestion].
func (c *Congestion) IsReported() bool { return c.reported.Load() }

type congestionKey struct{}

// WithCongestion returns a context for requests whose stores report to c.
func WithCongestion(ctx context.Context, c *Congestion) context.Context {
	return context.WithValue(ctx, congestionKey{}, c)
}

// ReportCongestion informs the sender of the request that has the context ctx, if it has asked for that.
func ReportCongestion(ctx context.Context) {
	if c, ok := ctx.Value(congestionKey{}).(*Congestion); ok {
		c.reported.Store(true)
	}
}
