package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// withoutMembership hides all optional interfaces of a store except HighWater.
type withoutMembership struct {
	quorum.Store
	quorum.HighWater
}

// The second client lists two new servers and one that belongs to another set.
func TestStoresWithoutMembershipReportAMismatch(t *testing.T) {
	inLossyBubble(t, 5, func(t *testing.T, b *bed) {
		lockerFor := func(stores ...int) *quorum.Locker {
			var members []quorum.Store
			for _, i := range stores {
				members = append(members, withoutMembership{b.memory[i], b.memory[i]})
			}
			return b.lockerOf(mustCombine(t, quorum.Consensus(), members...))
		}
		must(t, lockerFor(0, 1, 2), "other")
		b.settle()
		b.restart(false, 3, 4)
		for _, wait := range []time.Duration{0, 10 * time.Minute} {
			if _, err := lockerFor(2, 3, 4).Acquire(t.Context(), "k", quorum.Wait(wait)); !errors.Is(err, quorum.ErrMismatch) {
				t.Errorf("Acquire with Wait(%v) = %v, want ErrMismatch", wait, err)
			}
		}
	})
}
