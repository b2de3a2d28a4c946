package api_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestGroupFollowsAPromotion(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		g, err := b.locker().AcquireAll(t.Context(), []string{"a", "b"}, quorum.Shared())
		if err != nil {
			t.Fatal(err)
		}
		writer, err := g.Leases()[0].Promote(g.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if g.Context().Err() != nil || g.Remaining() == 0 || g.Leases()[0] != writer || quorum.Held(g.Context(), "a") != nil {
			t.Errorf("the group ended with %v, or does not have the writer", g.Err())
		}
		if err := g.Release(t.Context()); err != nil {
			t.Error(err)
		}
		b.settle()
		b.checkEmpty("a")
	})
}

func TestDoReleasesAPromotionThatCompletesAsItsFunctionReturns(t *testing.T) {
	for work := time.Duration(0); work <= 6*time.Millisecond; work += time.Millisecond {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			b.faultAll(storetest.VerbAcquire, storetest.Latency(2*time.Millisecond))
			var promoter sync.WaitGroup
			_ = b.locker().Do(t.Context(), "k", func(_ context.Context, reader *quorum.Lease) error {
				promoter.Go(func() { _, _ = reader.Promote(t.Context()) })
				time.Sleep(work)
				return nil
			}, quorum.Shared())
			promoter.Wait()
			b.settle()
			b.checkEmpty("k")
		})
	}
}
