package testbed

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// Within checks how long something took.
func Within(t *testing.T, what string, got, low, high time.Duration) {
	t.Helper()
	if got < low || got > high {
		t.Errorf("%s took %v, want %v to %v", what, got, low, high)
	}
}

// JumpingClock is a clock that can jump ahead of the timers, as it does when the machine has
// slept.
type JumpingClock struct {
	Start time.Time
	ahead atomic.Int64
}

func (c *JumpingClock) Now() clock.Instant {
	return clock.Instant(time.Since(c.Start)).Add(time.Duration(c.ahead.Load()))
}

func (c *JumpingClock) Jump(d time.Duration) { c.ahead.Add(int64(d)) }
