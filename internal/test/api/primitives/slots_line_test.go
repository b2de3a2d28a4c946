package primitives_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// Only a few of the goroutines that wait for a semaphore on one Locker contact the stores. The others are parked.

// unordered makes a waiter queue for one slot at a time, as on Consul.
func unordered(l *quorum.Limits) { l.MinTTL = 10 * time.Second }

func TestIdleSlotWaitersOfOneLockerCostAboutAsMuchAsOne(t *testing.T) {
	const n = 8
	requests := func(waiters int) (sent int64) {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.limits = unordered
			f.occupy(n)
			l, _ := f.process()
			defer crowd(t, waiters, testbed.AnySlot(t, l, n))()
			time.Sleep(3 * time.Second)
			f.requests.Store(0)
			time.Sleep(10 * time.Second)
			sent = f.requests.Load()
		})
		return sent
	}
	if one, many := requests(1), requests(2*n); many > 2*one {
		t.Errorf("%d waiters sent %d requests, and one sent %d", 2*n, many, one)
	}
}

func TestLocalReleaseWakesAParkedSlotWaiter(t *testing.T) {
	const n = 16
	inFleet(t, func(t *testing.T, f *fleet) {
		f.limits = unordered
		slots, granted := f.semaphore(n), make(chan *quorum.Slot, 2*n)
		for range 2 * n {
			go func() { // exits with the test's context
				if slot, err := slots.Acquire(t.Context()); err == nil {
					granted <- slot
				}
			}()
		}
		for range 3 {
			time.Sleep(3 * time.Second)
			_ = (<-granted).Release(t.Context())
			if time.Sleep(25 * f.roundTrip); len(granted) != n {
				t.Fatalf("%d of %d slots are held after a release", len(granted), n)
			}
		}
	})
}

func TestShortWaitLooksForASlotInsteadOfBeingParked(t *testing.T) {
	const n = 16
	inFleet(t, func(t *testing.T, f *fleet) {
		f.limits = unordered
		held := f.occupy(n)
		l, _ := f.process()
		defer crowd(t, 1, testbed.AnySlot(t, l, n))()
		time.Sleep(3 * time.Second)
		for _, lease := range held[:3] { // the other waiter may take one
			_ = lease.Release(t.Context())
		}
		if _, err := testbed.AnySlot(t, l, n, quorum.Wait(40*f.roundTrip))(t.Context()); err != nil {
			t.Errorf("Acquire with a free slot = %v", err)
		}
	})
}

// A request for a key that another goroutine already waits for is not sent, so it has no result.
func TestSlotWaiterPassesSlotsThatItsLockerAlreadyWaitsFor(t *testing.T) {
	const n = 48
	inFleet(t, func(t *testing.T, f *fleet) {
		f.servers = f.servers[:1]
		held := f.occupy(n)
		l, _ := f.process()
		for _, lease := range held[1:] {
			for range 2 {
				go l.Acquire(t.Context(), lease.Key()) // exits with the test's context
			}
		}
		time.Sleep(time.Second)
		time.AfterFunc(time.Second, func() { _ = held[0].Release(t.Context()) })
		if _, err := testbed.AnySlot(t, l, n, quorum.Wait(6*time.Second))(t.Context()); err != nil {
			t.Errorf("Acquire with a free slot = %v", err)
		}
	})
}
