package quorum

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// maxReadDoublings limits the timeout of a repeated inspection to four times the usual one, like that
// of a renewal.
const maxReadDoublings = 2

// readLimit returns the timeout of an inspection on behalf of a call with the settings s. It grows
// with the number of earlier timeouts, so that a call that keeps trying succeeds on slow stores.
func (b *backend) readLimit(s *settings, timeouts int) time.Duration {
	return max(b.queryLimit(), s.callLimit) << min(timeouts, maxReadDoublings)
}

type readLimitKey struct{}

// withReadLimit returns a context in which inspections have the given timeout. It must not be passed
// to an acquisition, whose lease would keep it.
func withReadLimit(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, readLimitKey{}, limit)
}

// readLimitOf returns the timeout of an inspection in ctx.
func (b *backend) readLimitOf(ctx context.Context) time.Duration {
	if limit, ok := ctx.Value(readLimitKey{}).(time.Duration); ok {
		return limit
	}
	return b.queryLimit()
}

// isTimeout reports whether some store did not respond in time to the operation that failed with err.
func isTimeout(err error) bool { return errors.As(err, new(*fanout.TimeoutError)) }
