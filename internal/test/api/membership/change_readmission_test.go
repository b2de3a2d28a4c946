package membership_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// raiseMaxTTL returns a change of MaxTTL from five seconds to one minute.
func raiseMaxTTL(b *testbed.Bed, stores ...int) testbed.Rollout {
	return testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: stores, MaxTTL: 5 * time.Second}, New: testbed.Layout{Stores: stores, MaxTTL: time.Minute}}
}

func TestChangeDoesNotAdmitAStoreWithTheOldQuarantine(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		r := raiseMaxTTL(b, 0, 1, 2)
		b.UseOnce(r.Old)
		r.Advance(time.Second, quorum.ChangeOpened)
		holder := testbed.Must(t, r.Without(2).LockerFor(r.New), "k", quorum.TTL(time.Minute), quorum.NoRenew())
		b.Settle()
		b.Memory[0].Restart(false)
		b.UseOnce(r.Old)
		r.Advance(0, quorum.ChangeDone)
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 45*time.Second)
	})
}

func TestJointClientDoesNotAdmitAStoreWithTheOldQuarantine(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		r := raiseMaxTTL(b, 0, 1, 2)
		b.UseOnce(r.Old)
		r.Advance(time.Second, quorum.ChangeOpened)
		holder := testbed.Must(t, r.Without(2).LockerFor(r.New), "k", quorum.TTL(time.Minute), quorum.NoRenew())
		b.Settle()
		b.Memory[0].Restart(false)
		b.UseOnce(r.Old)
		joint, err := quorum.Between(b.LockerFor(r.Old), b.LockerFor(r.New))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = joint.Close(t.Context()) }()
		testbed.CheckSingleHolder(t, holder, joint, 45*time.Second)
	})
}

func TestUnreadableRetirementRecordDoesNotSkipTheSecondQuarantine(t *testing.T) {
	for name, unreadable := range map[string]bool{"readable": false, "unreadable": true} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
				r := raiseMaxTTL(b, 0, 1, 2, 3, 4)
				b.UseOnce(r.Old)
				r.Without(4).Change(quorum.ChangeDone)
				holder := testbed.Must(t, r.Without(3, 4).LockerFor(r.New), "k", quorum.TTL(time.Minute), quorum.NoRenew())
				b.Settle()
				b.Memory[0].Restart(false)
				r.Without(4).UseOnce(r.Old)
				client := b.View()
				if unreadable {
					client.Inject(testbed.OnVerb(storetest.VerbValue, storetest.Fail(nil)), 1, 2, 3)
				}
				client.UseOnce(r.New)
				testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 45*time.Second)
			})
		})
	}
}

func TestInterruptedReadmissionIsCompletedAfterTheNextChange(t *testing.T) {
	for name, interrupted := range map[string]bool{"completed": false, "interrupted": true} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 4, func(t *testing.T, b *testbed.Bed) {
				first := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 10 * time.Second}, New: testbed.ThreeStores}
				b.UseOnce(first.Old)
				first.Without(2).Change(quorum.ChangeDone)
				client := b.View()
				if interrupted {
					client.Inject(testbed.OnVerb(storetest.VerbRaise, storetest.Fail(nil)), 2)
				}
				client.UseOnce(first.New)
				second := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 20 * time.Second}}
				second.Without(2).Change(quorum.ChangeDone)
				b.Memory[0].Restart(false)
				if _, err := b.LockerFor(second.New).Acquire(t.Context(), "k", quorum.Wait(10*time.Minute)); err != nil {
					_, changeErr := second.Attempt(quorum.ChangeDone, time.Minute)
					_, again := b.LockerFor(second.New).Acquire(t.Context(), "k", quorum.Wait(5*time.Minute))
					t.Errorf("all stores are healthy, but: %v\nrepeated change: %v\nafterwards: %v", err, changeErr, again)
				}
			})
		})
	}
}

func TestQuarantineThatAMismatchProlongsIsExplained(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.UseOnce(testbed.ThreeStores)
		b.Memory[2].Restart(false)
		b.UseOnce(testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 20 * time.Second})
		time.Sleep(time.Minute)
		b.UseOnce(testbed.ThreeStores)
		b.Memory[0].Restart(false)
		l := b.LockerFor(testbed.ThreeStores)
		if _, err := l.Acquire(t.Context(), "k", quorum.Wait(2*time.Minute)); err == nil {
			t.Fatal("a store has left quarantine although another serves a different set")
		}
		explains := func(e quorum.Event) bool {
			return e.Err != nil && strings.Contains(e.Err.Error(), "erase the other store")
		}
		if !slices.ContainsFunc(b.AllEvents(), explains) {
			t.Error("no event names the remedy")
		}
		b.Memory[2].Restart(false)
		testbed.Must(t, l, "k", quorum.Wait(2*time.Minute))
	})
}

// abandonWithoutFirstStore returns an abandoned change in which store 0 has stayed at ChangeJoined.
// Stores 1 and 2 serve the old set, and no store has lost data.
func abandonWithoutFirstStore(b *testbed.Bed, newMaxTTL time.Duration) testbed.Rollout {
	r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: newMaxTTL}}
	b.UseOnce(r.Old)
	r.Advance(time.Second, quorum.ChangeJoined)
	r.Without(0).Change(quorum.ChangeOld)
	return r
}

var loweredAndRaised = map[string]time.Duration{"MaxTTL lowered": 10 * time.Second, "MaxTTL raised": time.Minute}

func TestRepeatedChangeCanEndAfterTwoInterruptedReadmissions(t *testing.T) {
	for name, maxTTL := range loweredAndRaised {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				r := abandonWithoutFirstStore(b, maxTTL)
				for _, operator := range []testbed.Rollout{r.Without(2), r.Without()} {
					operator.Inject(testbed.OnVerb(storetest.VerbRaise, storetest.Fail(nil)), 1)
					_, _ = operator.Attempt(quorum.ChangeJoining, 5*time.Second)
					b.Inject(testbed.OnVerb(storetest.VerbRaise, storetest.Fail(nil)), 2)
				}
				b.Heal(0, 1, 2)
				client := r.Client()
				_, lockErr := client.Acquire(t.Context(), "k", quorum.Wait(5*time.Minute))
				_, completeErr := r.Attempt(quorum.ChangeDone, 10*time.Minute)
				if completeErr == nil {
					return
				}
				if _, err := r.Attempt(quorum.ChangeOld, 10*time.Minute); err != nil {
					t.Errorf("all stores are healthy, but:\nacquire: %v\ncomplete: %v\nabandon: %v", lockErr, completeErr, err)
				}
			})
		})
	}
}

func TestEnteringJoiningKeepsTheLeasesOfTheOldSet(t *testing.T) {
	for name, maxTTL := range loweredAndRaised {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				r := abandonWithoutFirstStore(b, maxTTL)
				holder := testbed.Must(t, r.Without(0).LockerFor(r.Old), "k")
				report, err := r.Without(2).Attempt(quorum.ChangeJoining, 5*time.Second)
				time.Sleep(30 * time.Second)
				if holder.Err() != nil {
					t.Errorf("Change to joining = %+v, %v\nlease: %v", report, err, holder.Err())
				}
			})
		})
	}
}

func TestRepeatedChangeQuarantinesAStoreWhoseDataLossHidesTheOpening(t *testing.T) {
	for name, outdated := range map[string]bool{"empty": false, "bound to the old set": true} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				r := raiseMaxTTL(b, 0, 1, 2)
				b.UseOnce(r.Old)
				r.Advance(time.Second, quorum.ChangeJoined)
				r.Without(2).Change(quorum.ChangeOpened)
				holder := testbed.Must(t, b.LockerFor(r.New), "k", quorum.TTL(time.Minute), quorum.NoRenew())
				b.Settle()
				b.Memory[0].Restart(false)
				if outdated {
					b.UseOnce(r.Old)
				}
				defer startChange(r, quorum.ChangeDone)()
				time.Sleep(time.Second)
				testbed.CheckSingleHolder(t, holder, r.Client(), 45*time.Second)
			})
		})
	}
}

func TestDelayedJoinDoesNotAdmitAStoreWithTheOldQuarantine(t *testing.T) {
	for name, duplicated := range map[string]bool{"single": false, "duplicated": true} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				r := raiseMaxTTL(b, 0, 1, 2)
				b.UseOnce(r.Old)
				operator := r.Without()
				if duplicated {
					operator.Inject(storetest.On(storetest.Nth(storetest.VerbServe, 1), storetest.Double(70*time.Second)), 0)
				}
				operator.Advance(time.Second, quorum.ChangeOpened)
				holder := testbed.Must(t, r.Without(2).LockerFor(r.New), "k", quorum.TTL(time.Minute), quorum.NoRenew())
				b.Settle()
				b.Memory[0].Restart(false)
				b.UseOnce(r.Old)
				time.Sleep(15 * time.Second) // the duplicate arrives
				r.Advance(0, quorum.ChangeDone)
				testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 30*time.Second)
			})
		})
	}
}

func TestInterruptedReadmissionIsCompletedAfterAnAbandon(t *testing.T) {
	for name, interrupted := range map[string]bool{"completed": false, "interrupted": true} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 4, func(t *testing.T, b *testbed.Bed) {
				first := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 10 * time.Second}, New: testbed.ThreeStores}
				b.UseOnce(first.Old)
				first.Without(2).Change(quorum.ChangeDone)
				second := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 1, 2, 3}}}
				second.Without(2).Change(quorum.ChangeJoining)
				client := b.View()
				if interrupted {
					client.Inject(testbed.OnVerb(storetest.VerbRaise, storetest.Fail(nil)), 2)
				}
				joint, err := quorum.Between(client.LockerFor(second.Old), client.LockerFor(second.New))
				if err != nil {
					t.Fatal(err)
				}
				_, _ = joint.TryAcquire(t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce))
				b.Settle()
				_ = joint.Close(t.Context())
				second.Change(quorum.ChangeOld)
				for range 3 {
					b.UseOnce(second.Old)
					time.Sleep(time.Minute)
				}
				if _, err := second.Attempt(quorum.ChangeDone, 5*time.Minute); err != nil {
					b.Memory[0].Restart(false)
					_, lockErr := b.LockerFor(second.Old).Acquire(t.Context(), "k", quorum.Wait(5*time.Minute))
					t.Errorf("all stores are healthy, but: %v\nafter one restart: %v", err, lockErr)
				}
			})
		})
	}
}

// partitionedStore updates its sets like a Redis Cluster: the first partition, from which the sets
// are read, changes last.
type partitionedStore struct {
	*memstore.Store
	rest      *memstore.Store
	interrupt atomic.Bool // the next Serve fails between the partitions
}

func (s *partitionedStore) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	if err := s.rest.Serve(ctx, r, from, to); err != nil {
		return err
	}
	if s.interrupt.Swap(false) {
		return errors.New("connection reset")
	}
	return s.Store.Serve(ctx, r, from, to)
}

func TestInterruptedReadmissionOfAPartitionedStoreIsCompleted(t *testing.T) {
	for name, interrupted := range map[string]bool{"completed": false, "interrupted": true} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 4, func(t *testing.T, b *testbed.Bed) {
				cluster := &partitionedStore{Store: b.Memory[2], rest: b.Memory[3]}
				b.Spoil[2] = storetest.Spoil(cluster)
				t.Cleanup(b.Spoil[2].Close)
				r := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 10 * time.Second}, New: testbed.ThreeStores}
				b.UseOnce(r.Old)
				if err := cluster.rest.Serve(t.Context(), b.Request(""), nil, serves(t, b, 2)); err != nil {
					t.Fatal(err)
				}
				r.Without(2).Change(quorum.ChangeDone)
				cluster.interrupt.Store(interrupted)
				for range 5 {
					b.UseOnce(r.New)
					time.Sleep(time.Minute)
				}
				_, _ = r.Attempt(quorum.ChangeDone, 5*time.Minute)
				if _, err := r.Without(0).LockerFor(r.New).Acquire(t.Context(), "k", quorum.Wait(5*time.Minute)); err != nil {
					t.Errorf("the store was never readmitted: %v", err)
				}
			})
		})
	}
}

// This history breaks assumption A12, but every store responds, and the new ones record that the old set is retired.
func TestAbandonIsRejectedIfTheNewSetRecordsThatTheOldOneIsRetired(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		r.Without(2).Change(quorum.ChangeDone)
		b.Memory[0].Restart(false)
		b.UseOnce(r.Old)
		time.Sleep(time.Minute)
		if _, err := b.LockerFor(r.Old).Acquire(t.Context(), "k", quorum.Wait(time.Minute)); err == nil {
			t.Fatal("the old set grants locks before the abandon")
		}
		holder := testbed.Must(t, b.LockerFor(r.New), "k")
		if _, err := r.Attempt(quorum.ChangeOld, time.Minute); err == nil {
			t.Error("a completed change was abandoned")
		}
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.Old), 10*time.Second)
	})
}

func TestOpeningThatOnlyAnAddedStoreShowsRestartsTheQuarantine(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: []int{0, 1, 2}, MaxTTL: 5 * time.Second}, New: testbed.Layout{Stores: []int{0, 3, 4}, MaxTTL: time.Minute}}
		b.UseOnce(r.Old)
		r.Advance(time.Second, quorum.ChangeJoined)
		r.Without(2, 4).Change(quorum.ChangeOpened)
		holder := testbed.Must(t, r.Without(4).LockerFor(r.New), "k", quorum.TTL(time.Minute), quorum.NoRenew())
		b.Settle()
		b.Memory[0].Restart(false)
		b.UseOnce(r.Old)
		_, _ = r.Without(1).Attempt(quorum.ChangeDone, 3*time.Second)
		joint, err := quorum.Between(b.LockerFor(r.Old), b.LockerFor(r.New))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = joint.Close(t.Context()) }()
		testbed.CheckSingleHolder(t, holder, joint, 45*time.Second)
	})
}
