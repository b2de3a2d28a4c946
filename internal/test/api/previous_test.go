package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// crashHolding leaves the keys as a holder does that has crashed and whose locks have expired.
func (b *bed) crashHolding(keys ...string) {
	l := b.locker()
	for _, key := range keys {
		must(b.t, l, key, quorum.NoRenew())
	}
	time.Sleep(20 * time.Second)
}

// AcquireAll takes y before it learns that x is held.
func TestAcquireAllReportsACrashAfterWaiting(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.crashHolding("y")
		x := must(t, b.locker(), "x")
		b.addLatency()
		time.AfterFunc(time.Second, func() { _ = x.Release(t.Context()) })
		group, err := b.locker().AcquireAll(t.Context(), []string{"w", "x", "y"})
		if err != nil {
			t.Fatal(err)
		}
		if got := group.Leases()[2].Previous(); got != quorum.PreviousExpired {
			t.Errorf("Previous = %v, want PreviousExpired", got)
		}
	})
}

func TestFailedAcquireAllDoesNotHideACrash(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.crashHolding("w")
		must(t, b.locker(), "x")
		if _, err := b.locker().AcquireAll(t.Context(), []string{"v", "w", "x"}, quorum.Wait(0)); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("AcquireAll = %v, want ErrHeld", err)
		}
		b.settle()
		b.checkEmpty("v")
		if got := must(t, b.locker(), "w").Previous(); got != quorum.PreviousExpired {
			t.Errorf("Previous = %v, want PreviousExpired", got)
		}
	})
}

// The first waiter wins all slots when they expire, and releases those that it does not need.
func TestSlotDoesNotReportACrashAsARelease(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		const n = 4
		crashed, next := mustSlots(t, b.locker(), n), mustSlots(t, b.locker(), n)
		for range n {
			if _, err := crashed.Acquire(t.Context(), quorum.NoRenew()); err != nil {
				t.Fatal(err)
			}
		}
		b.addLatency()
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
		within(t, "filling the slots", time.Since(start), 0, 20*time.Second)
	})
}
