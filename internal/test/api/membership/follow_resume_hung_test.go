package membership_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// The lease was marshaled before it had its spare votes. The old stores still serve the old set and can confirm it.
func TestClientThatHasNotNoticedAChangeResumesALeaseWhileAnAddedStoreHangs(t *testing.T) {
	for _, hung := range testbed.OtherStores.Stores {
		testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
			b.AllowHandovers()
			r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
			behind := r.Client()
			r.Advance(0, quorum.ChangeJoining)
			data, err := testbed.Must(t, r.Client(), "k").Marshal()
			if err != nil {
				t.Fatal(err)
			}
			b.Hang(hung)
			if _, err := behind.Resume(t.Context(), data); err != nil {
				t.Errorf("without store %d: %v", hung, err)
			}
			b.Heal(hung)
		})
	}
}

func TestClientThatIsBehindRejectsAReleasedLeaseWithoutWaitingForAddedStores(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		behind := r.Client()
		r.Advance(0, quorum.ChangeJoining)
		data, err := testbed.Must(t, r.Client(), "k").Marshal()
		if err != nil {
			t.Fatal(err)
		}
		lease, err := r.Client().Resume(t.Context(), data)
		if err == nil {
			err = lease.Release(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		b.Hang(3, 4)
		start := time.Now()
		if _, err := behind.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Resume = %v, want ErrNotHeld", err)
		}
		testbed.Within(t, "Resume", time.Since(start), 0, 0)
		b.Heal(3, 4)
	})
}
