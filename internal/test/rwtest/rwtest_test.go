package rwtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/rwtest"
	"github.com/quorumlock/quorum/storetest"
)

func TestRunProgressesOnSlowStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := storetest.Servers(3)
		locker := func() *quorum.Locker {
			locks, network := storetest.NewProcess(t, servers)
			for _, link := range network {
				link.Set(storetest.Always(storetest.Latency(200 * time.Millisecond)))
			}
			return locks
		}
		stats, err := rwtest.Run(t.Context(), locker, 5, 3, 300, time.Hour, 1)
		if err != nil || stats.Acquired < 20 || stats.Promoted == 0 || stats.Demoted == 0 {
			t.Errorf("Run = %+v, %v; want at least 20 acquisitions and both conversions", stats, err)
		}
	})
}

func TestRunDetectsStoresThatDoNotExclude(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		separate := func() *quorum.Locker {
			locks, _ := storetest.NewProcess(t, storetest.Servers(1))
			return locks
		}
		if stats, err := rwtest.Run(t.Context(), separate, 0, 2, 5000, time.Hour, 1); err == nil {
			t.Errorf("Run = %+v, nil; want a violation", stats)
		}
	})
}
