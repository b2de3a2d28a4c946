package operations_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

func TestSetThatWasInitializedWithoutOneStoreHasValues(t *testing.T) {
	for name, initialize := range map[string]func(context.Context, *quorum.Locker) error{
		"Init":      func(ctx context.Context, l *quorum.Locker) error { return l.Init(ctx) },
		"ForceInit": func(ctx context.Context, l *quorum.Locker) error { return l.ForceInit(ctx, "a", "b") },
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InLossyBubble(t, 4, func(t *testing.T, b *testbed.Bed) {
				b.Restart(false, 0, 1, 2, 3) // like servers that were never used
				b.Disconnect(2)
				r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 1, 3}}}
				l := b.LockerFor(r.Old)
				if err := initialize(t.Context(), l); err != nil {
					t.Fatal(err)
				}
				job := func(context.Context, *quorum.Lease) error { return nil }
				if err := l.Once(t.Context(), "job", "1", job, quorum.Wait(5*time.Minute)); err != nil {
					t.Error(err)
				}
				if report, err := r.Attempt(quorum.ChangeDone, 5*time.Minute); report == nil || report.Stage != quorum.ChangeDone {
					t.Errorf("the dead server cannot be replaced: %v", err)
				}
			})
		})
	}
}

// Store 1 has missed the tick and has then restarted with its data, which shows that the set is not new.
func TestInitGivesUpNoValueOfASetThatWasInUse(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		runs := 0
		job := func(context.Context, *quorum.Lease) error { runs++; return nil }
		first := b.Locker()
		b.Disconnect(1)
		if err := first.Once(t.Context(), "job", "1", job); err != nil {
			t.Fatal(err)
		}
		_ = first.Close(t.Context())
		b.Heal(1)
		b.Memory[0].Restart(false)
		b.Memory[1].Restart(true)
		b.Disconnect(2)
		l := b.Locker()
		if err := l.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := l.Once(t.Context(), "job", "1", job, quorum.Wait(5*time.Minute)); !errors.Is(err, quorum.ErrNoQuorum) || runs != 1 {
			t.Errorf("Once = %v after %d runs of a recorded tick, want ErrNoQuorum after one run", err, runs)
		}
	})
}
