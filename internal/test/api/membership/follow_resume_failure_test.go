package membership_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// The lease has the fingerprint of the new set, which the stores do not serve yet.
func TestExpiredLeaseFromBeforeAChangeIsRejectedWhileThatChangeIsReversed(t *testing.T) {
	for _, stage := range []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeJoined} {
		t.Run(stage.String(), func(t *testing.T) {
			testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
				b.AllowHandovers()
				r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 1, 2, 3, 4}}}
				data, err := testbed.Must(t, b.LockerFor(r.Old), "k").Marshal()
				if err != nil {
					t.Fatal(err)
				}
				r.Advance(time.Minute, quorum.ChangeDone)
				testbed.Rollout{Bed: b, Old: r.New, New: r.Old}.Advance(0, stage)
				receiver := testbed.Rollout{Bed: b.View(), Old: r.New, New: r.Old}
				receiver.AllowHandovers()
				// If the leaving stores decided the outcome, Resume could not rule out the new set, and would ask for a retry.
				receiver.Inject(storetest.Always(storetest.Latency(time.Millisecond)), 3, 4)
				if _, err := receiver.Client().Resume(t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
					t.Errorf("Resume = %v, want ErrNotHeld", err)
				}
				receiver.Settle()
				if failed := receiver.EventsOf(quorum.EventFailed); len(failed) != 1 || !errors.Is(failed[0].Err, quorum.ErrNotHeld) {
					t.Errorf("the failure events are %v, want one with ErrNotHeld", failed)
				}
				if blamed := receiver.EventsOf(quorum.EventStoreFailed); len(blamed) != 0 {
					t.Errorf("healthy stores were reported as failed: %v", blamed)
				}
			})
		})
	}
}
