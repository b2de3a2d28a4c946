//go:build linux

package torture

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

// TestFullDisk checks that a store with a full disk grants nothing, and recovers automatically
// once space is available.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"redis", "postgres", "etcd"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel() // it mostly waits
			s := newServer(t, kind)
			locks := open(t, settings{ttl: time.Minute}, s.url+"name=a")
			acceptance.Initialize(t, locks)
			try := func() error {
				lease, err := locks.TryAcquire(t.Context(), "job")
				if err == nil {
					err = lease.Release(t.Context())
				}
				return err
			}
			s.fillDisk(t)
			var err error
			acceptance.Poll(t, time.Minute, "a rejection", func() bool { err = try(); return err != nil })
			t.Log(err)
			if !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrHeld) {
				t.Errorf("got %v, want ErrNoQuorum", err)
			}
			s.freeDisk(t)
			acceptance.Poll(t, time.Minute, "a lock", func() bool { return try() == nil })
		})
	}
}
