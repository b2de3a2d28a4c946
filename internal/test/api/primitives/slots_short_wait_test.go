package primitives_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// The other calls of the Locker fill its line, but wait for only some of the slots.
func TestShortWaitFindsASlotThatNoOtherCallWaitsFor(t *testing.T) {
	const n, others = 20, 12
	inFleet(t, func(t *testing.T, f *fleet) {
		f.servers = f.servers[:1]
		l, _ := f.process()
		slots := testbed.MustSlots(t, l, n)
		if err := inSlot(t, slots, func() {}); err != nil { // after a short hold, each call waits for one slot
			t.Fatal(err)
		}
		held := f.occupy(n)
		defer crowd(t, others, func(ctx context.Context) (testbed.Releaser, error) { return slots.Acquire(ctx) })()
		time.Sleep(100 * time.Millisecond)
		unwanted := slices.IndexFunc(held, func(slot *quorum.Lease) bool {
			usage, err := l.Lookup(t.Context(), slot.Key())
			return err == nil && usage.Waiting == 0
		})
		if err := held[unwanted].Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := slots.Acquire(t.Context(), quorum.Wait(200*time.Millisecond)); err != nil {
			t.Errorf("%s was free throughout the call: %v", held[unwanted].Key(), err)
		}
	})
}

// The line outlives the contention, because its calls overlap.
func TestBurstOfShortWaitsIsNotRejectedForEarlierContention(t *testing.T) {
	const n, burst = 40, 30
	inFleet(t, func(t *testing.T, f *fleet) {
		f.servers = f.servers[:1]
		held := f.occupy(n)
		f.roundTrip = 20 * time.Millisecond
		slots := f.semaphore(n)
		defer crowd(t, 1, func(ctx context.Context) (testbed.Releaser, error) { return slots.Acquire(ctx) })()
		time.Sleep(2 * time.Second)
		var calls sync.WaitGroup
		for _, lease := range held {
			calls.Go(func() { _ = lease.Release(t.Context()) })
		}
		calls.Wait()
		var rejected atomic.Int32
		for range burst {
			calls.Go(func() {
				if _, err := slots.Acquire(t.Context(), quorum.Wait(10*time.Millisecond)); errors.Is(err, quorum.ErrHeld) {
					rejected.Add(1)
				}
			})
		}
		if calls.Wait(); rejected.Load() > 0 {
			t.Errorf("%d of %d calls got ErrHeld, although all %d slots had been released", rejected.Load(), burst, n)
		}
	})
}
