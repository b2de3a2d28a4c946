package api_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
)

// In these tests, the first machine records a tick on all of its stores after its lease has expired. A
// second machine has failed to read the history, and the version that it wrote back is on none of them.

func TestFailedReadOnAnAddedStoreDoesNotEraseARecordedTick(t *testing.T) {
	inBubble(t, 4, func(t *testing.T, b *bed) {
		defer b.settle()
		r := rollout{b, layout{stores: []int{0, 1, 2}, maxTTL: time.Minute}, layout{stores: []int{0, 1, 2, 3}, maxTTL: time.Minute}}
		runs := 0
		job := func(context.Context, *quorum.Lease) error { runs++; return nil }
		err := b.lockerFor(r.old).Once(t.Context(), "job", "1", func(ctx context.Context, lease *quorum.Lease) error {
			r.advance(time.Second, quorum.ChangeJoining)
			var links []quorum.Store
			for i, m := range b.memory {
				link := &faultyValues{Store: m}
				link.readOnly.Store(i < 3)
				links = append(links, link)
			}
			second := b.lockerOf(mustCombine(t, quorum.Consensus(), links[:3]...))
			joint, err := quorum.DuringChange(t.Context(), second, b.lockerOf(mustCombine(t, quorum.Consensus(), links...)))
			if err != nil {
				t.Fatal(err)
			}
			defer joint.Close(t.Context())
			defer second.Close(t.Context())
			if err := second.Once(t.Context(), "job", "1", job, quorum.FailOnOutage()); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("the second machine got %v, want ErrNoQuorum", err)
			}
			return job(ctx, lease)
		}, quorum.NoRenew())
		if errors.Is(err, quorum.ErrNotRemembered) {
			return // the tick was not reported as recorded
		} else if err != nil {
			t.Fatal(err)
		}

		r.advance(time.Second, quorum.ChangeDone)
		if err := b.lockerFor(r.new).Once(t.Context(), "job", "1", job); err != nil || runs != 1 {
			t.Errorf("Once = %v after %d runs of a recorded tick, want one run", err, runs)
		}
	})
}

// delayedWrites is a link that times out writes of values and delivers them later.
type delayedWrites struct {
	*memstore.Store
	mu      sync.Mutex
	pending []func()
}

func (s *delayedWrites) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	if old == put {
		return s.Store.SwapValue(ctx, r, old, put)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = append(s.pending, func() { _, _, _ = s.Store.SwapValue(context.Background(), r, old, put) })
	return "", false, context.DeadlineExceeded
}

func (s *delayedWrites) deliver() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, write := range s.pending {
		write()
	}
}

func TestDelayedReadAfterDataLossDoesNotEraseARecordedTick(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		defer b.settle()
		runs := 0
		job := func(context.Context, *quorum.Lease) error { runs++; return nil }
		first, firstLinks := b.faultyValuesClient()
		links := [2]*faultyValues{{Store: b.memory[0]}, {Store: b.memory[1]}}
		links[0].readOnly.Store(true)
		links[1].readOnly.Store(true)
		delayed := &delayedWrites{Store: b.memory[2]}
		second := b.lockerOf(mustCombine(t, quorum.Consensus(), links[0], links[1], delayed))

		firstLinks[2].down.Store(true) // so that the delayed request expects an empty history
		err := first.Once(t.Context(), "job", "1", func(ctx context.Context, lease *quorum.Lease) error {
			if err := second.Once(t.Context(), "job", "1", job, quorum.FailOnOutage()); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("the second machine got %v, want ErrNoQuorum", err)
			}
			firstLinks[2].down.Store(false)
			return job(ctx, lease)
		}, quorum.NoRenew())
		if errors.Is(err, quorum.ErrNotRemembered) {
			return // the tick was not reported as recorded
		} else if err != nil {
			t.Fatal(err)
		}
		b.settle()

		b.memory[2].Restart(false)
		delayed.deliver()
		third := b.locker()
		must(t, third, "other") // keeps a client running that restores the store
		time.Sleep(3 * time.Minute)
		b.down(0)
		if err := third.Once(t.Context(), "job", "1", job); err != nil || runs != 1 {
			t.Errorf("Once = %v after %d runs of a recorded tick, want one run", err, runs)
		}
	})
}
