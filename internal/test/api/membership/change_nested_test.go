package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// Until its first renewal, a lease has the votes of only two stores of each zone. The new set needs all three.
func TestNewLeaseOnANestedSetMovesToASetThatNeedsItsMissingVote(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: []int{0, 1, 2, 3, 4, 5}, Zones: true}, New: testbed.Layout{Stores: []int{0, 1, 2}, Strategy: quorum.Unanimous()}}
		lease := testbed.Must(t, r.Client(), "k")
		r.Advance(time.Minute, quorum.ChangeJoined)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}
