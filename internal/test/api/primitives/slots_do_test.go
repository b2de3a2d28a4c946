package primitives_test

import (
	"context"
	"errors"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// The contract tests cover what Slots.Do has in common with Locker.Do.
func TestSlotOfDoEndsWithItsFunction(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		slots := testbed.MustSlots(t, b.Locker(), 1)
		var kept *quorum.Slot
		err := slots.Do(t.Context(), func(_ context.Context, slot *quorum.Slot) error {
			if kept = slot; slot.Key() != "pool" || slot.Lease().Key() != "pool#1" {
				t.Errorf("the slot has the key %q, and its lease %q", slot.Key(), slot.Lease().Key())
			}
			return slot.Context().Err()
		})
		if err != nil || kept.Context().Err() == nil {
			t.Errorf("Do = %v, and the slot's context has %v", err, kept.Context().Err())
		}
		if err := slots.Do(t.Context(), nil); !errors.Is(err, quorum.ErrNotRun) {
			t.Errorf("without a function: %v, want ErrNotRun", err)
		}
	})
}
