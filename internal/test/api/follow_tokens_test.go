package api_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// These tests cover leases that need votes from stores whose counters have passed their tokens.

// overtakenReader returns a reader whose votes in the added stores have a higher token than the lease.
func overtakenReader(t *testing.T, r rollout) *quorum.Lease {
	first := rollout{r.view(), r.old, r.new}
	for _, s := range first.spoil {
		s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
	}
	lease := must(t, first.client(), "k", quorum.Shared())
	for _, i := range r.new.stores {
		r.memory[i].Restart(false) // their tokens start at the clock
	}
	r.settle()
	r.advance(0, quorum.ChangeJoining)
	second := must(t, r.client(), "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce))
	defer second.Release(t.Context())
	if second.Token() <= lease.Token() {
		t.Fatal("the second reader has not raised the counters")
	}
	return lease
}

func TestReaderThatMovedWithAHigherTokenCanBeResumed(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, otherStores}
		lease := overtakenReader(t, r)
		r.advance(2*time.Minute, quorum.ChangeDone)
		data, err := lease.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.lockerFor(r.new).Resume(t.Context(), data); err != nil {
			t.Error(err)
		}
	})
}

func TestLeaseThatRepairedAStoreWithAHigherCounterToleratesOneOutage(t *testing.T) {
	for _, op := range []string{"resume", "demote"} {
		t.Run(op, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.allowHandovers()
				client := b.view()
				for _, s := range client.spoil {
					s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
				}
				client.down(2)
				lease := must(t, client.lockerFor(threeStores), "k")
				b.settle()
				contender := b.lockerFor(threeStores)
				for range 5 { // each attempt raises the counter of the free store
					_, _ = contender.TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce))
					b.settle()
				}
				client.heal(2)
				time.Sleep(2 * time.Minute)
				b.down(0)
				var err error
				if op == "demote" {
					err = lease.Demote(t.Context())
				} else if data, failure := lease.Marshal(); failure != nil {
					t.Fatal(failure)
				} else {
					_, err = b.lockerFor(threeStores).Resume(t.Context(), data)
				}
				if err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestReaderThatMovedWithAHigherTokenSurvivesAnUndeliveredPromotion(t *testing.T) {
	for _, overtaken := range []bool{false, true} {
		inBubble(t, 6, func(t *testing.T, b *bed) {
			r := rollout{b, threeStores, otherStores}
			var lease *quorum.Lease
			if overtaken {
				lease = overtakenReader(t, r)
			} else {
				lease = must(t, r.client(), "k", quorum.Shared())
			}
			r.advance(2*time.Minute, quorum.ChangeDone)
			b.inject(storetest.On(func(c storetest.Call) bool {
				return c.Request.Kind == quorum.KindConvert && c.Request.Mode == quorum.ModeExclusive
			}, storetest.Fail(quorum.Undelivered(storetest.ErrSpoiled))), 3, 4, 5)
			if _, err := lease.Promote(t.Context()); err == nil {
				t.Fatal("the promotion succeeded")
			}
			time.Sleep(time.Minute)
			if err := lease.Err(); err != nil {
				t.Errorf("overtaken = %v: %v", overtaken, err)
			}
		})
	}
}

// Contenders must not keep a lease from the added stores.
func TestYoungLeaseMovesAlthoughAContenderWasFirst(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		holder := rollout{b.view(), r.old, r.new}
		for _, s := range holder.spoil {
			s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
		}
		keys := []string{"k", "l", "m", "n", "o", "p"} // so that each store is first for some key
		g, err := holder.client().AcquireAll(t.Context(), keys)
		if err != nil {
			t.Fatal(err)
		}
		b.settle()
		r.advance(0, quorum.ChangeJoining)
		contender := r.client()
		for _, key := range slices.Repeat(keys, 3) {
			if _, err := contender.TryAcquire(t.Context(), key); !errors.Is(err, quorum.ErrHeld) {
				t.Fatalf("TryAcquire = %v, want ErrHeld", err)
			}
		}
		time.Sleep(3 * time.Second)
		r.advance(20*time.Second, quorum.ChangeDone)
		if err := g.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestYoungReaderMovesAlthoughAnotherReaderWasFirst(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		lease := overtakenReader(t, r)
		r.advance(20*time.Second, quorum.ChangeDone)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}
