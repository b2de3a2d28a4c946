package api_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The waiter's reads are slow, so the stores reject it for a while before it learns of their new stage.
func TestCanceledSlotWaiterDoesNotReportAChangeAsAnOutage(t *testing.T) {
	for delay := 100 * time.Millisecond; delay < 2*time.Second; delay += 200 * time.Millisecond {
		inBubble(t, 5, func(t *testing.T, b *bed) {
			r := rollout{b, threeStores, layout{stores: []int{0, 1, 2, 3, 4}}}
			link := b.view()
			holder, _ := r.client().Slots("k", 1)
			waiter, _ := rollout{link, r.old, r.new}.client().Slots("k", 1)
			if _, err := holder.Acquire(t.Context()); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			result := make(chan error)
			go func() { _, err := waiter.Acquire(ctx); result <- err }() // exits after cancel
			time.Sleep(time.Second)
			link.faultAll(storetest.VerbServes, storetest.Latency(900*time.Millisecond))
			r.advance(delay, quorum.ChangeJoined)
			cancel()
			if err := <-result; !errors.Is(err, context.Canceled) || errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("after %v, Acquire = %v, want a cancellation without an outage", delay, err)
			}
			time.Sleep(5 * time.Second)
		})
	}
}
