package primitives_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// crashHolding leaves the keys as a holder does that has crashed and whose locks have expired.
func crashHolding(b *testbed.Bed, keys ...string) {
	l := b.Locker()
	for _, key := range keys {
		testbed.Must(b.T, l, key, quorum.NoRenew())
	}
	time.Sleep(20 * time.Second)
}

// AcquireAll takes y before it learns that x is held.
func TestAcquireAllReportsACrashAfterWaiting(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		crashHolding(b, "y")
		x := testbed.Must(t, b.Locker(), "x")
		b.AddLatency()
		time.AfterFunc(time.Second, func() { _ = x.Release(t.Context()) })
		group, err := b.Locker().AcquireAll(t.Context(), []string{"w", "x", "y"})
		if err != nil {
			t.Fatal(err)
		}
		if got := group.Leases()[2].Previous(); got != quorum.PreviousExpired {
			t.Errorf("Previous = %v, want PreviousExpired", got)
		}
	})
}

func TestFailedAcquireAllDoesNotHideACrash(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		crashHolding(b, "w")
		testbed.Must(t, b.Locker(), "x")
		if _, err := b.Locker().AcquireAll(t.Context(), []string{"v", "w", "x"}, quorum.Wait(0)); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("AcquireAll = %v, want ErrHeld", err)
		}
		b.Settle()
		b.CheckEmpty("v")
		if got := testbed.Must(t, b.Locker(), "w").Previous(); got != quorum.PreviousExpired {
			t.Errorf("Previous = %v, want PreviousExpired", got)
		}
	})
}

// The first waiter wins all slots when they expire, and releases those that it does not need.
func TestSlotDoesNotReportACrashAsARelease(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		const n = 4
		crashed, next := testbed.MustSlots(t, b.Locker(), n), testbed.MustSlots(t, b.Locker(), n)
		for range n {
			if _, err := crashed.Acquire(t.Context(), quorum.NoRenew()); err != nil {
				t.Fatal(err)
			}
		}
		b.AddLatency()
		start := time.Now()
		for i := range n {
			slot, err := next.Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got := slot.Lease().Previous(); got == quorum.PreviousReleased || (i == 0 && got != quorum.PreviousExpired) {
				t.Errorf("Previous of holder %d = %v", i+1, got)
			}
		}
		testbed.Within(t, "filling the slots", time.Since(start), 0, 20*time.Second)
	})
}
