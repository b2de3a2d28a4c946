package membership_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// These tests cover leases that need votes from stores whose counters have passed their tokens.

// overtakenReader returns a reader whose votes in the added stores have a higher token than the lease.
func overtakenReader(t *testing.T, r testbed.Rollout) *quorum.Lease {
	first := testbed.Rollout{Bed: r.View(), Old: r.Old, New: r.New}
	for _, s := range first.Spoil {
		s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
	}
	lease := testbed.Must(t, first.Client(), "k", quorum.Shared())
	for _, i := range r.New.Stores {
		r.Memory[i].Restart(false) // their tokens start at the clock
	}
	r.Settle()
	r.Advance(0, quorum.ChangeJoining)
	second := testbed.Must(t, r.Client(), "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce))
	defer second.Release(t.Context())
	if second.Token() <= lease.Token() {
		t.Fatal("the second reader has not raised the counters")
	}
	return lease
}

func TestReaderThatMovedWithAHigherTokenCanBeResumed(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		lease := overtakenReader(t, r)
		r.Advance(2*time.Minute, quorum.ChangeDone)
		data, err := lease.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.LockerFor(r.New).Resume(t.Context(), data); err != nil {
			t.Error(err)
		}
	})
}

func TestLeaseThatRepairedAStoreWithAHigherCounterToleratesOneOutage(t *testing.T) {
	for _, op := range []string{"resume", "demote"} {
		t.Run(op, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.AllowHandovers()
				client := b.View()
				for _, s := range client.Spoil {
					s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
				}
				client.Down(2)
				lease := testbed.Must(t, client.LockerFor(testbed.ThreeStores), "k")
				b.Settle()
				contender := b.LockerFor(testbed.ThreeStores)
				for range 5 { // each attempt raises the counter of the free store
					_, _ = contender.TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce))
					b.Settle()
				}
				client.Heal(2)
				time.Sleep(2 * time.Minute)
				b.Down(0)
				var err error
				if op == "demote" {
					err = lease.Demote(t.Context())
				} else if data, failure := lease.Marshal(); failure != nil {
					t.Fatal(failure)
				} else {
					_, err = b.LockerFor(testbed.ThreeStores).Resume(t.Context(), data)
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
		testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
			r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
			var lease *quorum.Lease
			if overtaken {
				lease = overtakenReader(t, r)
			} else {
				lease = testbed.Must(t, r.Client(), "k", quorum.Shared())
			}
			r.Advance(2*time.Minute, quorum.ChangeDone)
			b.Inject(storetest.On(func(c storetest.Call) bool {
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
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		holder := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		for _, s := range holder.Spoil {
			s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
		}
		keys := []string{"k", "l", "m", "n", "o", "p"} // so that each store is first for some key
		g, err := holder.Client().AcquireAll(t.Context(), keys)
		if err != nil {
			t.Fatal(err)
		}
		b.Settle()
		r.Advance(0, quorum.ChangeJoining)
		contender := r.Client()
		for _, key := range slices.Repeat(keys, 3) {
			if _, err := contender.TryAcquire(t.Context(), key); !errors.Is(err, quorum.ErrHeld) {
				t.Fatalf("TryAcquire = %v, want ErrHeld", err)
			}
		}
		time.Sleep(3 * time.Second)
		r.Advance(20*time.Second, quorum.ChangeDone)
		if err := g.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestYoungReaderMovesAlthoughAnotherReaderWasFirst(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		lease := overtakenReader(t, r)
		r.Advance(20*time.Second, quorum.ChangeDone)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}
