package api_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// awaitBusySlot lets four other processes take turns at a single slot, and fails unless l gets it within 40 holds.
func (f *fleet) awaitBusySlot(l *quorum.Locker, hold time.Duration) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var others sync.WaitGroup
	for range 4 {
		slots := f.semaphore(1)
		others.Go(func() {
			for slot, err := slots.Acquire(ctx); err == nil; slot, err = slots.Acquire(ctx) {
				time.Sleep(hold)
				_ = slot.Release(ctx)
			}
		})
		time.Sleep(hold)
	}
	if _, err := mustSlots(f.t, l, 1).Acquire(ctx, quorum.Wait(40*hold)); err != nil {
		f.t.Errorf("the waiter starved: %v", err)
	}
	cancel()
	others.Wait()
}

// Such a client never takes the turnstile, and joins the back of a slot's queue about once a second.
func TestSlotWaiterWithALargeDriftAllowanceDoesNotStarve(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		l, _ := storetest.NewProcess(t, f.servers, quorum.Drift(0.01, time.Second))
		f.awaitBusySlot(l, 4*time.Second)
	})
}

// After a timeout, a call skips the turnstile, and joins the back of the slots' queues every 20 seconds.
func TestSlotWaiterWithSlowStoresDoesNotStarve(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		const callLimit = 50 * time.Millisecond
		l, links := storetest.NewProcess(t, f.servers, quorum.CallLimit(callLimit), quorum.Observe(func(quorum.Event) {}))
		setLinks(links, storetest.Always(storetest.Latency(callLimit*7/10), storetest.LateReply(callLimit*7/10)))
		f.awaitBusySlot(l, 25*time.Second)
	})
}
