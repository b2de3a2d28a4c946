package membership_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// The waiter's reads are slow, so the stores reject it for a while before it learns of their new stage.
func TestCanceledSlotWaiterDoesNotReportAChangeAsAnOutage(t *testing.T) {
	for delay := 100 * time.Millisecond; delay < 2*time.Second; delay += 200 * time.Millisecond {
		testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
			r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 1, 2, 3, 4}}}
			link := b.View()
			holder, _ := r.Client().Slots("k", 1)
			waiter, _ := testbed.Rollout{Bed: link, Old: r.Old, New: r.New}.Client().Slots("k", 1)
			if _, err := holder.Acquire(t.Context()); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			result := make(chan error)
			go func() { _, err := waiter.Acquire(ctx); result <- err }() // exits after cancel
			time.Sleep(time.Second)
			link.FaultAll(storetest.VerbServes, storetest.Latency(900*time.Millisecond))
			r.Advance(delay, quorum.ChangeJoined)
			cancel()
			if err := <-result; !errors.Is(err, context.Canceled) || errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("after %v, Acquire = %v, want a cancellation without an outage", delay, err)
			}
			time.Sleep(5 * time.Second)
		})
	}
}
