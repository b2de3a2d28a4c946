package waiting_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// The wait begins between two holders, behind a queue that outlasts it.
func TestWaitForABusyLockReportsAHolder(t *testing.T) {
	const limit = 300 * time.Millisecond
	for name, c := range map[string]struct{ deadline, wait, hold time.Duration }{
		"Wait":        {time.Minute, limit, time.Second},
		"deadline":    {limit, time.Minute, time.Second},
		"brief holds": {time.Minute, limit, 0},
	} {
		for _, stores := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s/%d stores", name, stores), func(t *testing.T) {
				testbed.InBubble(t, stores, func(t *testing.T, b *testbed.Bed) {
					first := testbed.Must(t, b.Locker(), "k")
					var waiters sync.WaitGroup
					defer waiters.Wait()
					for range 20 {
						v := b.View()
						v.FaultAll(storetest.VerbAcquire, storetest.Latency(20*time.Millisecond))
						for _, s := range v.Spoil {
							s.Pretend(func(l *quorum.Limits) { l.Lingers = false })
						}
						l := b.LockerOn(v)
						waiters.Go(func() {
							_ = l.Do(t.Context(), "k", func(context.Context, *quorum.Lease) error { time.Sleep(c.hold); return nil })
						})
					}
					time.Sleep(2 * time.Second)
					if err := first.Release(t.Context()); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Millisecond)

					ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
					defer cancel()
					if _, err := b.Locker().Acquire(ctx, "k", quorum.Wait(c.wait)); !errors.Is(err, quorum.ErrHeld) {
						t.Errorf("got %v, want ErrHeld", err)
					}
				})
			})
		}
	}
}
