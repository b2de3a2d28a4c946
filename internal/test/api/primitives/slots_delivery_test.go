package primitives_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// cancelingClock cancels a context at one of its readings. A Locker reads its clock whenever it handles
// a response, so a test can cancel a call between the arrival of a grant and its delivery.
type cancelingClock struct {
	clock.Clock
	cancel       context.CancelFunc
	readingsLeft atomic.Int64
}

func (c *cancelingClock) Now() clock.Instant {
	if c.readingsLeft.Add(-1) == 0 {
		c.cancel()
	}
	return c.Clock.Now()
}

// notifyingStore calls onGrant just before it returns a grant.
type notifyingStore struct {
	*storetest.Spoiled
	onGrant func()
}

func (s notifyingStore) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	grant, err := s.Spoiled.Acquire(ctx, r)
	if err == nil && r.Key == "pool#1" {
		s.onGrant()
	}
	return grant, err
}

func TestSlotThatIsGrantedAsItsWaiterGivesUpIsReleased(t *testing.T) {
	for reading := range int64(5) {
		testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			holder := occupySlots(b, 1)[0]
			time.AfterFunc(100*time.Millisecond, func() { _ = holder.Release(t.Context()) })
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			canceling := &cancelingClock{Clock: clock.Go(), cancel: cancel}
			b.AddLatency() // the waiter is idle when the grant arrives
			store := notifyingStore{b.Spoil[0], func() { canceling.readingsLeft.Store(reading + 1) }}
			l := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), store), quorum.WithClock(canceling))

			slot, err := testbed.MustSlots(t, l, 1).Acquire(ctx)
			if err == nil {
				_ = slot.Release(t.Context())
			} else if !errors.Is(err, context.Canceled) {
				t.Errorf("Acquire = %v, want a slot or Canceled", err)
			}
			b.Settle()
			b.CheckEmpty("pool#1")
		})
	}
}

// The grant is slow, so the waiter renews the slot to provide the whole TTL. An operator has forced it by then.
func TestWaiterThatLosesItsSlotBeforeDeliveryKeepsWaiting(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		l, view := ownView(b)
		slowGrant := testbed.OnKey(storetest.VerbAcquire, "pool#1", storetest.LateReply(500*time.Millisecond))
		view[0].Set(slowGrant)
		slots := testbed.MustSlots(t, l, 1)
		var slot *quorum.Slot
		acquired := make(chan error, 1)
		go func() { // exits with a slot, or with the test's context
			var err error
			slot, err = slots.Acquire(t.Context(), quorum.TTL(10*time.Second), quorum.NoRenew())
			acquired <- err
		}()
		synctest.Sleep(250 * time.Millisecond)
		if b.StoresHolding("pool#1") != 1 {
			t.Fatal("the store has not granted the slot")
		}
		forced, err := b.Locker().Force(t.Context(), "pool#1")
		if err != nil {
			t.Fatal(err)
		}
		view[0].Set()

		synctest.Sleep(5 * time.Second)
		if len(acquired) > 0 {
			t.Fatalf("Acquire returned with the error %v while another client held the only slot", <-acquired)
		}
		_ = forced.Release(t.Context())
		if err := <-acquired; err != nil {
			t.Fatal(err)
		}
		if err := slot.Err(); err != nil || slot.Token() <= forced.Token() {
			t.Errorf("the slot has the error %v and token %d, want a token above %d", err, slot.Token(), forced.Token())
		}
	})
}
