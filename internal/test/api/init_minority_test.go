package api_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

func TestSetThatWasInitializedWithoutOneStoreHasValues(t *testing.T) {
	for name, initialize := range map[string]func(context.Context, *quorum.Locker) error{
		"Init":      func(ctx context.Context, l *quorum.Locker) error { return l.Init(ctx) },
		"ForceInit": func(ctx context.Context, l *quorum.Locker) error { return l.ForceInit(ctx, "a", "b") },
	} {
		t.Run(name, func(t *testing.T) {
			inLossyBubble(t, 4, func(t *testing.T, b *bed) {
				b.restart(false, 0, 1, 2, 3) // like servers that were never used
				b.disconnect(2)
				r := rollout{b, threeStores, layout{stores: []int{0, 1, 3}}}
				l := b.lockerFor(r.old)
				if err := initialize(t.Context(), l); err != nil {
					t.Fatal(err)
				}
				job := func(context.Context, *quorum.Lease) error { return nil }
				if err := l.Once(t.Context(), "job", "1", job, quorum.Wait(5*time.Minute)); err != nil {
					t.Error(err)
				}
				if report, err := r.attempt(quorum.ChangeDone, 5*time.Minute); report == nil || report.Stage != quorum.ChangeDone {
					t.Errorf("the dead server cannot be replaced: %v", err)
				}
			})
		})
	}
}

// Store 1 has missed the tick and has then restarted with its data, which shows that the set is not new.
func TestInitGivesUpNoValueOfASetThatWasInUse(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		runs := 0
		job := func(context.Context, *quorum.Lease) error { runs++; return nil }
		first := b.locker()
		b.disconnect(1)
		if err := first.Once(t.Context(), "job", "1", job); err != nil {
			t.Fatal(err)
		}
		_ = first.Close(t.Context())
		b.heal(1)
		b.memory[0].Restart(false)
		b.memory[1].Restart(true)
		b.disconnect(2)
		l := b.locker()
		if err := l.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := l.Once(t.Context(), "job", "1", job, quorum.Wait(5*time.Minute)); !errors.Is(err, quorum.ErrNoQuorum) || runs != 1 {
			t.Errorf("Once = %v after %d runs of a recorded tick, want ErrNoQuorum after one run", err, runs)
		}
	})
}
