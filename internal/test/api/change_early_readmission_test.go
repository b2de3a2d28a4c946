package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// abandonWithoutFirstStore returns an abandoned change in which store 0 has stayed at ChangeJoined.
// Stores 1 and 2 serve the old set, and no store has lost data.
func abandonWithoutFirstStore(b *bed, newMaxTTL time.Duration) rollout {
	r := rollout{b, threeStores, layout{stores: threeStores.stores, maxTTL: newMaxTTL}}
	b.useOnce(r.old)
	r.advance(time.Second, quorum.ChangeJoined)
	r.without(0).change(quorum.ChangeOld)
	return r
}

var loweredAndRaised = map[string]time.Duration{"MaxTTL lowered": 10 * time.Second, "MaxTTL raised": time.Minute}

func TestRepeatedChangeCanEndAfterTwoInterruptedReadmissions(t *testing.T) {
	for name, maxTTL := range loweredAndRaised {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				r := abandonWithoutFirstStore(b, maxTTL)
				for _, operator := range []rollout{r.without(2), r.without()} {
					operator.inject(onVerb(storetest.VerbRaise, storetest.Fail(nil)), 1)
					_, _ = operator.attempt(quorum.ChangeJoining, 5*time.Second)
					b.inject(onVerb(storetest.VerbRaise, storetest.Fail(nil)), 2)
				}
				b.heal(0, 1, 2)
				client := r.client()
				_, lockErr := client.Acquire(t.Context(), "k", quorum.Wait(5*time.Minute))
				_, completeErr := r.attempt(quorum.ChangeDone, 10*time.Minute)
				if completeErr == nil {
					return
				}
				if _, err := r.attempt(quorum.ChangeOld, 10*time.Minute); err != nil {
					t.Errorf("all stores are healthy, but:\nacquire: %v\ncomplete: %v\nabandon: %v", lockErr, completeErr, err)
				}
			})
		})
	}
}

func TestEnteringJoiningKeepsTheLeasesOfTheOldSet(t *testing.T) {
	for name, maxTTL := range loweredAndRaised {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				r := abandonWithoutFirstStore(b, maxTTL)
				holder := must(t, r.without(0).lockerFor(r.old), "k")
				report, err := r.without(2).attempt(quorum.ChangeJoining, 5*time.Second)
				time.Sleep(30 * time.Second)
				if holder.Err() != nil {
					t.Errorf("Change to joining = %+v, %v\nlease: %v", report, err, holder.Err())
				}
			})
		})
	}
}
