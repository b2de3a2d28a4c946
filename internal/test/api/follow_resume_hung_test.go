package api_test

import (
	"errors"
	"testing"
	"time"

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

func TestClientThatIsBehindRejectsAReleasedLeaseWithoutWaitingForAddedStores(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, otherStores}
		behind := r.client()
		r.advance(0, quorum.ChangeJoining)
		data, err := must(t, r.client(), "k").Marshal()
		if err != nil {
			t.Fatal(err)
		}
		lease, err := r.client().Resume(t.Context(), data)
		if err == nil {
			err = lease.Release(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		b.hang(3, 4)
		start := time.Now()
		if _, err := behind.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Resume = %v, want ErrNotHeld", err)
		}
		within(t, "Resume", time.Since(start), 0, 0)
		b.heal(3, 4)
	})
}
