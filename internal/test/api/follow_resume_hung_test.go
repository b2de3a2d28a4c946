package api_test

import (
	"testing"

	"github.com/quorumlock/quorum"
)

// The lease was marshaled before it had its spare votes. The old stores still serve the old set and can confirm it.
func TestClientThatHasNotNoticedAChangeResumesALeaseWhileAnAddedStoreHangs(t *testing.T) {
	for _, hung := range otherStores.stores {
		inBubble(t, 6, func(t *testing.T, b *bed) {
			b.allowHandovers()
			r := rollout{b, threeStores, otherStores}
			behind := r.client()
			r.advance(0, quorum.ChangeJoining)
			data, err := must(t, r.client(), "k").Marshal()
			if err != nil {
				t.Fatal(err)
			}
			b.hang(hung)
			if _, err := behind.Resume(t.Context(), data); err != nil {
				t.Errorf("without store %d: %v", hung, err)
			}
			b.heal(hung)
		})
	}
}
