package memstore

import (
	"testing"

	"github.com/quorumlock/quorum/clock"
)

// With Go's clock, a lock that expired for its holder during a suspend would block others for the rest of its TTL.
func TestDefaultClockIncludesSuspend(t *testing.T) {
	if got := New("test").memory.clock; got != clock.System() {
		t.Errorf("the store's clock is a %T, want the system clock", got)
	}
}
