package api_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// viewWithoutQueues returns a view of stores that have no wait queues and respond within 10 ms.
func (b *bed) viewWithoutQueues() *bed {
	v := b.view()
	for _, s := range v.spoil {
		s.Pretend(func(l *quorum.Limits) { l.Queues = false })
		s.Set(storetest.Always(storetest.Latency(10 * time.Millisecond)))
	}
	return v
}

// The second reader is rejected once and then parked. It and a writer give up just after the first.
func TestReasonOfAParkedWaiterDoesNotHideALaterOutage(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		holder := must(t, b.lockerFor(threeStores), "k")
		b.settle()
		waiting := b.viewWithoutQueues()
		l := waiting.lockerFor(threeStores)
		time.AfterFunc(time.Second, func() {
			waiting.hang(0, 1, 2)
			_ = holder.Release(t.Context())
		})
		var waiters sync.WaitGroup
		for i, mode := range [][]quorum.Option{{quorum.Shared()}, {quorum.Shared()}, nil} {
			waiters.Go(func() {
				wait := time.Minute + time.Duration(i)*100*time.Millisecond
				if _, err := l.Acquire(t.Context(), "k", append(mode, quorum.Wait(wait))...); !errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("the lock is free and no store has responded for a minute, but waiter %d got %v", i, err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		waiters.Wait()
		waiting.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}

// Only the first attempt of the second reader fails, after which it is parked.
func TestParkedWaiterDoesNotReportAnOutageThatHasLongEnded(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		must(t, b.lockerFor(threeStores), "k")
		b.settle()
		waiting := b.viewWithoutQueues()
		l := waiting.lockerFor(threeStores)
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(2*time.Minute)) })
		time.Sleep(time.Millisecond)
		second := func(c storetest.Call) bool { return strings.Contains(c.Request.Label, "second") }
		waiting.inject(storetest.On(second, storetest.Latency(30*time.Millisecond), storetest.Fail(nil)), 0, 1, 2)
		time.AfterFunc(time.Second, func() { waiting.heal(0, 1, 2) })
		_, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Label("second"), quorum.Wait(time.Minute))
		if !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("the lock is held and all stores have long been available, but Acquire = %v", err)
		}
	})
}
