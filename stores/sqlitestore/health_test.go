//go:build linux || darwin

package sqlitestore

import (
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/acceptance"
)

func TestStoreOnAFullDiskIsUnavailable(t *testing.T) {
	var full atomic.Bool
	m := testMachine(t, clock.System())
	reallyFull := m.full
	m.full = func(path string) bool { return full.Load() || reallyFull(path) }
	acceptance.Unwritable{
		Store: open(t, m, newPath(t)), Remedy: "free some space",
		Reject: func() { full.Store(true) }, Accept: func() { full.Store(false) },
	}.Run(t)
}
