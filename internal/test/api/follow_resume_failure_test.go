package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// The lease has the fingerprint of the new set, which the stores do not serve yet.
func TestExpiredLeaseFromBeforeAChangeIsRejectedWhileThatChangeIsReversed(t *testing.T) {
	for _, stage := range []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeJoined} {
		t.Run(stage.String(), func(t *testing.T) {
			inBubble(t, 5, func(t *testing.T, b *bed) {
				b.allowHandovers()
				r := rollout{b, threeStores, layout{stores: []int{0, 1, 2, 3, 4}}}
				data, err := must(t, b.lockerFor(r.old), "k").Marshal()
				if err != nil {
					t.Fatal(err)
				}
				r.advance(time.Minute, quorum.ChangeDone)
				rollout{b, r.new, r.old}.advance(0, stage)
				receiver := rollout{b.view(), r.new, r.old}
				receiver.allowHandovers()
				if _, err := receiver.client().Resume(t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
					t.Errorf("Resume = %v, want ErrNotHeld", err)
				}
				receiver.settle()
				if failed := receiver.eventsOf(quorum.EventFailed); len(failed) != 1 || !errors.Is(failed[0].Err, quorum.ErrNotHeld) {
					t.Errorf("the failure events are %v, want one with ErrNotHeld", failed)
				}
				if blamed := receiver.eventsOf(quorum.EventStoreFailed); len(blamed) != 0 {
					t.Errorf("healthy stores were reported as failed: %v", blamed)
				}
			})
		})
	}
}
