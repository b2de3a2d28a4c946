package primitives_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestWaveThatWinsSeveralSlotsKeepsOne(t *testing.T) {
	const n, free = 64, 6
	inFleet(t, func(t *testing.T, f *fleet) {
		for _, lease := range f.occupy(n)[:free] {
			_ = lease.Release(t.Context())
		}
		slots := f.semaphore(n)
		for range 100 { // about one call in six wins several
			slot, err := slots.TryAcquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			_ = slot.Release(t.Context())
			time.Sleep(5 * f.roundTrip)
		}
		if usage, err := slots.Lookup(t.Context()); err != nil || len(usage.Holders) != n-free {
			t.Errorf("%d slots are held, want %d; error %v", len(usage.Holders), n-free, err)
		}
	})
}

func TestWaitOfOnceIncludesTheReadOfItsHistory(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		testbed.Must(t, b.Locker(), "job")
		b.FaultAll(storetest.VerbValue, storetest.Hang())
		start := time.Now()
		err := b.Locker().Once(t.Context(), "job", "1", func(context.Context, *quorum.Lease) error { return nil }, quorum.Wait(4*time.Second))
		if !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("Once = %v, want ErrHeld", err)
		}
		testbed.Within(t, "Once", time.Since(start), 4*time.Second, 4100*time.Millisecond)
	})
}

func TestLeaseIsRenewedUntilTheLastDeadlineOfClose(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		var all sync.WaitGroup
		defer all.Wait()
		all.Go(func() {
			_ = l.Do(t.Context(), "k", func(context.Context, *quorum.Lease) error { time.Sleep(time.Minute); return nil })
		})
		b.Settle()
		for _, timeout := range []time.Duration{time.Second, time.Hour} {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				_ = l.Close(ctx)
			})
		}
		if time.Sleep(50 * time.Second); b.StoresHolding("k") < 2 {
			t.Error("the lock expired under the running function")
		}
	})
}

func TestExtensionsThatShareARoundGetTheLongestTTL(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, b.Locker(), "k")
		b.FaultAll(storetest.VerbExtend, storetest.Latency(50*time.Millisecond))
		var all sync.WaitGroup
		for _, ttl := range []time.Duration{20 * time.Second, 50 * time.Second, 30 * time.Second} { // the first starts a round
			all.Go(func() {
				if err := lease.Extend(t.Context(), ttl); err != nil || lease.Remaining() < ttl*9/10 {
					t.Errorf("Extend(%v) = %v with %v left", ttl, err, lease.Remaining())
				}
			})
			time.Sleep(time.Millisecond)
		}
		all.Wait()
	})
}
