package storetest_test

import (
	"context"
	"errors"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/filestore"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// wantLockKept holds a lock for several TTLs of the bubble's time, and then requests it through another Locker. If only the
// store followed the bubble's clock, the lock would expire without a renewal and without its holder noticing.
func wantLockKept(t *testing.T, locks *quorum.Locker, store quorum.Store) {
	t.Helper()
	defer locks.Close(context.Background())
	lease, err := locks.Acquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Minute)
	if _, err := storetest.NewLocker(t, store).TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
		t.Errorf("second acquisition: %v, want ErrHeld; the first lease reports %v", err, lease.Err())
	}
}

func defaultLocker(t *testing.T, store quorum.Store) *quorum.Locker {
	t.Helper()
	locks, err := quorum.New(store)
	if err != nil {
		t.Fatal(err)
	}
	return locks
}

func TestDefaultLockerKeepsItsLockInABubble(t *testing.T) {
	for name, age := range map[string]time.Duration{"new store": 0, "store from a previous year": 400 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := memstore.New("test")
				time.Sleep(age)
				wantLockKept(t, defaultLocker(t, store), store)
			})
		})
	}
}

func TestLockerFromOutsideABubbleKeepsItsLockInside(t *testing.T) {
	store := memstore.New("test")
	locks := defaultLocker(t, store)
	synctest.Test(t, func(t *testing.T) { wantLockKept(t, locks, store) })
}

// Parallel tests may share a store. Its time must not depend on the caller, or a lock from 2000 would have expired long ago.
func TestLockFromABubbleIsHeldOutside(t *testing.T) {
	skipUnlessSystemClockIgnoresBubbles(t)
	store := memstore.New("test")
	outside := storetest.NewLocker(t, store)
	acquired, result := make(chan struct{}), make(chan error)
	go func() {
		<-acquired
		_, err := outside.TryAcquire(t.Context(), "k")
		result <- err
	}()
	synctest.Test(t, func(t *testing.T) {
		lease, err := storetest.NewLocker(t, store).Acquire(t.Context(), "k")
		close(acquired)
		second := <-result
		if err != nil {
			t.Fatal(err)
		}
		if !errors.Is(second, quorum.ErrHeld) {
			t.Errorf("second acquisition: %v, want ErrHeld; the first lease reports %v", second, lease.Err())
		}
	})
}

// A filestore expires locks in real time, which passes while a bubble's time does not.
func TestLeaseInAFilestoreAgesInRealTimeInABubble(t *testing.T) {
	skipUnlessSystemClockIgnoresBubbles(t)
	synctest.Test(t, func(t *testing.T) {
		store, err := filestore.New("test", filepath.Join(t.TempDir(), "locks"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = store.Close() })
		lease, err := storetest.NewLocker(t, store).Acquire(t.Context(), "k", quorum.NoRenew())
		if err != nil {
			t.Fatal(err)
		}
		before := lease.Remaining()
		for end := clock.System().Now().Add(time.Millisecond); clock.System().Now() < end; {
			runtime.Gosched()
		}
		if after := lease.Remaining(); after >= before {
			t.Errorf("the lease had %v left, and %v after a millisecond of real time", before, after)
		}
	})
}

func skipUnlessSystemClockIgnoresBubbles(t *testing.T) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("on Windows, the system clock is Go's clock")
	}
}
