package membership_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// Store 2 lacks the last stage of the previous change and its record, as after a failover to a stale replica.
func TestChangeDoesNotBlameAFinishedChangeThatOneStoreHasNoRecordOf(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		first := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{1, 2, 3}}}
		b.UseOnce(first.Old)
		operator := first.Without()
		operator.Inject(testbed.OnVerb(storetest.VerbValue, testbed.RefuseConnection), 2)
		operator.Change(quorum.ChangeOpened)
		opened := serves(t, b, 2)
		operator.Change(quorum.ChangeDone)
		if err := b.Memory[2].Serve(t.Context(), b.Request(""), serves(t, b, 2), opened); err != nil {
			t.Fatal(err)
		}
		testbed.Rollout{Bed: b, Old: first.New, New: testbed.Layout{Stores: []int{2, 3, 4}}}.Advance(0, quorum.ChangeDone)
	})
}

func TestChangeStopsForAnotherChangeThatHasReachedOneStore(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		b.UseOnce(testbed.ThreeStores)
		old := serves(t, b, 1)
		testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 1, 3}}}.Advance(0, quorum.ChangeJoining)
		for _, i := range []int{1, 2} {
			if err := b.Memory[i].Serve(t.Context(), b.Request(""), serves(t, b, i), old); err != nil {
				t.Fatal(err)
			}
		}
		second := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 1, 4}}}
		if _, err := second.Attempt(quorum.ChangeDone, time.Minute); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("got %v, want ErrMismatch", err)
		}
	})
}

// A removed store loses its data, and a repetition of the change is interrupted while it updates that store.
func TestRepeatingAnInterruptedChangeAllowsItsReversal(t *testing.T) {
	testbed.InBubble(t, 4, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{1, 2, 3}}}
		b.UseOnce(r.Old)
		r.Advance(0, quorum.ChangeDone)
		b.Memory[0].Restart(false)
		operator := r.Without()
		operator.Inject(testbed.OnVerb(storetest.VerbServe, storetest.LateReply(500*time.Millisecond)), 0)
		if _, err := operator.Attempt(quorum.ChangeDone, 100*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want the deadline", err)
		}
		reversal := testbed.Rollout{Bed: b, Old: r.New, New: r.Old}
		if _, err := reversal.Attempt(quorum.ChangeDone, time.Minute); !errors.Is(err, quorum.ErrMismatch) {
			t.Fatalf("got %v, want ErrMismatch", err)
		}
		r.Advance(0, quorum.ChangeDone)
		reversal.Advance(0, quorum.ChangeDone)
	})
}
