package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Until its first renewal, a lease has the votes of only two stores of each zone. The new set needs all three.
func TestNewLeaseOnANestedSetMovesToASetThatNeedsItsMissingVote(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, layout{stores: []int{0, 1, 2, 3, 4, 5}, zones: true}, layout{stores: []int{0, 1, 2}, strategy: quorum.Unanimous()}}
		lease := must(t, r.client(), "k")
		r.advance(time.Minute, quorum.ChangeJoined)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}
