package api_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Store 2 lacks the last stage of the previous change and its record, as after a failover to a stale replica.
func TestChangeDoesNotBlameAFinishedChangeThatOneStoreHasNoRecordOf(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		first := rollout{b, threeStores, layout{stores: []int{1, 2, 3}}}
		b.useOnce(first.old)
		operator := first.without()
		operator.inject(onVerb(storetest.VerbValue, refuseConnection), 2)
		operator.change(quorum.ChangeOpened)
		opened := serves(t, b, 2)
		operator.change(quorum.ChangeDone)
		if err := b.memory[2].Serve(t.Context(), b.request(""), serves(t, b, 2), opened); err != nil {
			t.Fatal(err)
		}
		rollout{b, first.new, layout{stores: []int{2, 3, 4}}}.advance(0, quorum.ChangeDone)
	})
}

func TestChangeStopsForAnotherChangeThatHasReachedOneStore(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		b.useOnce(threeStores)
		old := serves(t, b, 1)
		rollout{b, threeStores, layout{stores: []int{0, 1, 3}}}.advance(0, quorum.ChangeJoining)
		for _, i := range []int{1, 2} {
			if err := b.memory[i].Serve(t.Context(), b.request(""), serves(t, b, i), old); err != nil {
				t.Fatal(err)
			}
		}
		second := rollout{b, threeStores, layout{stores: []int{0, 1, 4}}}
		if _, err := second.attempt(quorum.ChangeDone, time.Minute); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("got %v, want ErrMismatch", err)
		}
	})
}

// A removed store loses its data, and a repetition of the change is interrupted while it updates that store.
func TestRepeatingAnInterruptedChangeAllowsItsReversal(t *testing.T) {
	inBubble(t, 4, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, layout{stores: []int{1, 2, 3}}}
		b.useOnce(r.old)
		r.advance(0, quorum.ChangeDone)
		b.memory[0].Restart(false)
		operator := r.without()
		operator.inject(onVerb(storetest.VerbServe, storetest.LateReply(500*time.Millisecond)), 0)
		if _, err := operator.attempt(quorum.ChangeDone, 100*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want the deadline", err)
		}
		reversal := rollout{b, r.new, r.old}
		if _, err := reversal.attempt(quorum.ChangeDone, time.Minute); !errors.Is(err, quorum.ErrMismatch) {
			t.Fatalf("got %v, want ErrMismatch", err)
		}
		r.advance(0, quorum.ChangeDone)
		reversal.advance(0, quorum.ChangeDone)
	})
}
