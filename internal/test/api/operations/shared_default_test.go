package operations_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

func TestRunningElectionIgnoresANewSharedDefault(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var leaders atomic.Int32
		lead := func(ctx context.Context, _ *quorum.Lease) error {
			if leaders.Add(1) > 1 {
				t.Error("two leaders run at the same time")
			}
			defer leaders.Add(-1)
			<-ctx.Done()
			return nil
		}
		var candidates sync.WaitGroup
		defer candidates.Wait()
		for range 2 {
			l := b.Locker()
			candidates.Go(func() { _ = l.Elect(ctx, "k", lead, quorum.MaxHold(2*time.Second)) })
			b.Settle()
			if err := l.Configure(quorum.Shared()); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestPreferredCandidateWithASharedDefaultTakesOver(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		ctx, cancel := context.WithCancel(t.Context())
		var leader sync.WaitGroup
		defer leader.Wait()
		defer cancel()
		leader.Go(func() {
			_ = b.Locker().Elect(ctx, "k", func(ctx context.Context, _ *quorum.Lease) error { <-ctx.Done(); return nil }, quorum.Preferred(false))
		})
		b.Settle()
		err := b.Locker(quorum.Shared()).Elect(ctx, "k", func(context.Context, *quorum.Lease) error { return nil },
			quorum.Preferred(true), quorum.Wait(10*time.Second))
		if err != nil {
			t.Errorf("the preferred candidate was not elected: %v", err)
		}
	})
}

func TestWaitingForASlotIgnoresANewSharedDefault(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		acquire := func(l *quorum.Locker) (*quorum.Slot, error) {
			slots, err := l.Slots("k", 1)
			if err != nil {
				return nil, err
			}
			return slots.Acquire(t.Context(), quorum.Wait(10*time.Second))
		}
		first, err := acquire(b.Locker())
		if err != nil {
			t.Fatal(err)
		}
		var holders atomic.Int32
		var waiters sync.WaitGroup
		for range 2 {
			l := b.Locker()
			waiters.Go(func() {
				if _, err := acquire(l); err == nil {
					holders.Add(1)
				} else if !errors.Is(err, quorum.ErrHeld) {
					t.Error(err)
				}
			})
			b.Settle()
			if err := l.Configure(quorum.Shared()); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Second)
		if err := first.Release(t.Context()); err != nil {
			t.Error(err)
		}
		waiters.Wait()
		if n := holders.Load(); n != 1 {
			t.Errorf("a semaphore with one slot has %d holders", n)
		}
	})
}
