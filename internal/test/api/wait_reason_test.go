package api_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Only the first requests of the second reader are lost. The stores respond to every other request.
func TestBriefFailureOfAnotherWaiterIsNotReportedAsAnOutage(t *testing.T) {
	for _, end := range []string{"wait", "cancel"} {
		t.Run(end, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				must(t, b.lockerFor(threeStores), "k")
				b.settle()
				waiting := b.view()
				l := waiting.lockerFor(threeStores)
				waiting.inject(storetest.Always(storetest.Latency(10*time.Millisecond)), 0, 1, 2)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if end == "cancel" {
					time.AfterFunc(50*time.Second, cancel)
				}
				first := make(chan error)
				go func() {
					_, err := l.Acquire(ctx, "k", quorum.Shared(), quorum.Wait(time.Minute))
					first <- err
				}()
				time.Sleep(time.Millisecond)
				second := func(c storetest.Call) bool { return strings.Contains(c.Request.Label, "second") }
				waiting.inject(storetest.On(second, storetest.Latency(30*time.Millisecond), storetest.Fail(nil)), 0, 1, 2)
				_, _ = l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Label("second"), quorum.Wait(time.Second))
				waiting.heal(0, 1, 2)
				if err := <-first; errors.Is(err, quorum.ErrNoQuorum) || !errors.Is(err, quorum.ErrHeld) {
					t.Errorf("the lock is held and all stores have long been available, but Acquire = %v", err)
				}
			})
		})
	}
}

func TestWaitThatElapsesInAnAttemptOnTheOldSetIsNotAnOutage(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		slow := r.without()
		l := slow.client()
		must(t, l, "used", quorum.NoRenew())
		b.settle()
		r.advance(0, quorum.ChangeJoined)
		order := queryOrderOf(mustCombine(t, quorum.Consensus(), b.spoil[0], b.spoil[1], b.spoil[2]), "k")
		slow.inject(onVerb(storetest.VerbAcquire, storetest.Latency(200*time.Millisecond)), order[1:]...)
		must(t, l, "k", quorum.Wait(100*time.Millisecond))
	})
}

// Stores that an abandon has already returned to the old set may be caught up by a joint client again.
func TestCallThatStoresRejectedOnlyBrieflyIsRepeated(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := r.client()
		r.advance(3*time.Second, quorum.ChangeJoining)
		if err := must(t, l, "k").SetValue(t.Context(), "v"); err != nil {
			t.Fatal(err)
		}
		b.settle()
		for _, i := range []int{1, 2} {
			var once atomic.Bool
			first := func(c storetest.Call) bool { return c.Request.Key == "k" && !once.Swap(true) }
			b.inject(storetest.On(first, storetest.Fail(&quorum.RefusedError{Outcome: quorum.OutcomeMismatch})), i)
		}
		if value, err := l.Value(t.Context(), "k"); value != "v" || err != nil {
			t.Errorf("Value = %q, %v", value, err)
		}
	})
}
