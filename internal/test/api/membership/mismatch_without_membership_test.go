package membership_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// withoutMembership hides all optional interfaces of a store except HighWater.
type withoutMembership struct {
	quorum.Store
	quorum.HighWater
}

// The second client lists two new servers and one that belongs to another set.
func TestStoresWithoutMembershipReportAMismatch(t *testing.T) {
	testbed.InLossyBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		lockerFor := func(stores ...int) *quorum.Locker {
			var members []quorum.Store
			for _, i := range stores {
				members = append(members, withoutMembership{b.Memory[i], b.Memory[i]})
			}
			return b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), members...))
		}
		testbed.Must(t, lockerFor(0, 1, 2), "other")
		b.Settle()
		b.Restart(false, 3, 4)
		for _, wait := range []time.Duration{0, 10 * time.Minute} {
			if _, err := lockerFor(2, 3, 4).Acquire(t.Context(), "k", quorum.Wait(wait)); !errors.Is(err, quorum.ErrMismatch) {
				t.Errorf("Acquire with Wait(%v) = %v, want ErrMismatch", wait, err)
			}
		}
	})
}
