package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

func TestClientWithACappedTTLResumesALeaseOfTheJointSet(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		b.allowHandovers()
		old := layout{stores: threeStores.stores, maxTTL: time.Minute}
		capped := rollout{b, old, layout{stores: old.stores, maxTTL: 5 * time.Second}}.client()
		must(t, capped, "used")
		next := rollout{b, old, layout{stores: []int{0, 1, 2, 3, 4}, maxTTL: time.Minute}}
		other := next.client()
		next.advance(3*time.Second, quorum.ChangeJoined)
		next.follow(capped)
		lease := must(t, other, "k")
		b.settle()
		data, err := lease.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := capped.Resume(t.Context(), data); err != nil {
			t.Error(err)
		}
	})
}
