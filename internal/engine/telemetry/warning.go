package telemetry

import (
	"sync/atomic"

	"github.com/quorumlock/quorum/clock"
)

// Warning is one kind of message to the default logger.
type Warning struct {
	quietUntil atomic.Int64 // a clock.Instant
}

// Claim reports whether the caller may write the warning, which it allows at most once per minute.
func (w *Warning) Claim(now clock.Instant) bool {
	quiet := w.quietUntil.Load()
	if int64(now) < quiet {
		return false
	}
	return w.quietUntil.CompareAndSwap(quiet, int64(now.Add(RepeatReport)))
}
