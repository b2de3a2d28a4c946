package primitives_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestSlotWaiterReportsItsWaitAfterTheWaiterAheadHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := testbed.RemoteServers(1)
		var calls sync.WaitGroup
		acquire := func(wait time.Duration, options ...quorum.Option) {
			locks, _ := storetest.NewProcess(t, servers, options...)
			slots, _ := locks.Slots("k", 2)
			calls.Go(func() { _, _ = slots.Acquire(t.Context(), quorum.Wait(wait)) })
			time.Sleep(100 * time.Millisecond)
		}
		for range 3 { // two holders and the first waiter
			acquire(time.Second)
		}
		var reports atomic.Int32
		acquire(5*time.Second, quorum.Observe(func(e quorum.Event) {
			if e.Kind == quorum.EventWaiting && e.Key == "k" && errors.Is(e.Err, quorum.ErrHeld) {
				reports.Add(1)
			}
		}))
		calls.Wait()
		if n := reports.Load(); n != 1 {
			t.Errorf("a wait of 5s was reported %d times, want once", n)
		}
	})
}
