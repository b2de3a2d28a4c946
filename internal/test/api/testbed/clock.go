package testbed

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// Within fails the test unless the duration got is between low and high.
func Within(t *testing.T, what string, got, low, high time.Duration) {
	t.Helper()
	if got < low || got > high {
		t.Errorf("%s took %v, want %v to %v", what, got, low, high)
	}
}

// JumpingClock is a clock that can jump ahead of the timers, as it does after a system suspend.
type JumpingClock struct {
	Start time.Time
	ahead atomic.Int64
}

func (c *JumpingClock) Now() clock.Instant {
	return clock.Instant(time.Since(c.Start)).Add(time.Duration(c.ahead.Load()))
}

func (c *JumpingClock) Jump(d time.Duration) { c.ahead.Add(int64(d)) }
