package core_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/test/soak"
)

// Two or three clients each make a single attempt on a free lock, while at most one store is down. The test tries every
// order of events that deviates from the usual one at most twice, or four times in a soak.
func TestSplitVoteHasAWinnerInEveryOrderOfEvents(t *testing.T) {
	soak.Long(t)
	for _, down := range []core.Mask{0, 0b001, 0b010, 0b100} {
		for _, third := range []bool{false, true} {
			t.Run(fmt.Sprintf("down %03b, three clients %v", down, third), func(t *testing.T) {
				t.Parallel()
				sc := queueScope{order: core.QuorumAtOnce, single: true, down: down, third: third, bound: time.Second}
				states, longest, violation := sc.search(soak.Pick(2, 4))
				if violation != "" {
					t.Fatal(violation)
				}
				t.Logf("%d states; the longest run took %v", states, longest)
			})
		}
	}
}
