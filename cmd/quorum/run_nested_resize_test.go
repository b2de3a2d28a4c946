//go:build linux

package main

import (
	"syscall"
	"testing"
)

// The job with two slots waits for an ordinary holder. The third slot, in which another nested job waits, is not one of its two.
func TestNestedRunIgnoresWaitersInSlotsBeyondItsNumber(t *testing.T) {
	t.Parallel()
	set := stores(t)
	other := hold(t, set, "key", "--slots", "2")
	small, proceedSmall := nest(t, set, "--slots 2", "")
	large, proceedLarge := nest(t, set, "--slots 3", "")
	proceedLarge()
	awaitWaiting(t, large)
	proceedSmall()
	awaitWaiting(t, small)
	other.signal(syscall.SIGTERM)
	small.expect(0)
	large.expect(0)
}
