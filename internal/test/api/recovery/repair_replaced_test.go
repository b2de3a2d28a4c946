package recovery_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// These tests check that a lease ends once another client has held its lock, although it could add missing votes.

// holdAndRelease lets l acquire "k" and release it.
func holdAndRelease(t *testing.T, l *quorum.Locker) {
	t.Helper()
	if err := testbed.Must(t, l, "k", quorum.Wait(0), quorum.AskOrder(quorum.AllAtOnce)).Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

func checkEnds(t *testing.T, lease *quorum.Lease) {
	t.Helper()
	if time.Sleep(time.Minute); !errors.Is(lease.Err(), quorum.ErrLost) {
		t.Errorf("after four TTLs the lease has the error %v, want ErrLost", lease.Err())
	}
}

func TestLeaseEndsAfterAnEarlyExpiryHasAdmittedAWriter(t *testing.T) {
	type scene struct {
		holder         *testbed.Bed
		lease          *quorum.Lease
		other          *quorum.Locker
		expired, spare int
	}
	for name, c := range map[string]struct {
		options []quorum.Option
		run     func(*testing.T, scene)
	}{
		"all stores respond": {nil, func(t *testing.T, s scene) { holdAndRelease(t, s.other) }},
		"another reader follows the writer": {[]quorum.Option{quorum.Shared()}, func(t *testing.T, s scene) {
			holdAndRelease(t, s.other)
			testbed.Must(t, s.other, "k", quorum.Shared())
		}},
		"the store misses one renewal first": {nil, func(t *testing.T, s scene) {
			later := testbed.Must(t, s.other, "k", quorum.AskOrder(quorum.AllAtOnce))
			s.holder.Down(s.expired)
			_ = s.lease.Extend(t.Context(), 15*time.Second) // the writer occupies the spare store
			if err := later.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			s.holder.Heal(s.expired)
		}},
		"the writer comes after the store has reported the expiry": {nil, func(t *testing.T, s scene) {
			s.holder.Inject(storetest.Always(storetest.Latency(20*time.Millisecond)), s.spare)
			var renewal sync.WaitGroup
			renewal.Go(func() { _ = s.lease.Extend(t.Context(), 15*time.Second) })
			time.Sleep(5 * time.Millisecond)
			holdAndRelease(t, s.other)
			renewal.Wait()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
				holder := b.View()
				lease, voters, spare := acquireYoung(holder, c.options...)
				holder.EndVote(voters[0])
				c.run(t, scene{holder, lease, b.LockerFor(testbed.ThreeStores), voters[0], spare})
				checkEnds(t, lease)
			})
		})
	}
}

// A writer comes and goes between the promotion's round and its conversion. Another reader then keeps the
// remaining vote from being converted, so that the failed promotion leaves it intact.
func TestReaderEndsIfItsPromotionFindsThatAVoteHasExpiredEarly(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		holder := b.View()
		lease, voters, spare := acquireYoung(holder, quorum.Shared())
		holder.Inject(storetest.Always(testbed.RefuseConnection), spare)
		holder.Inject(testbed.OnVerb(storetest.VerbAcquire, storetest.Latency(20*time.Millisecond)), voters...)
		var promotion sync.WaitGroup
		promotion.Go(func() {
			if _, err := lease.Promote(t.Context()); err == nil {
				t.Error("Promote succeeded after a writer")
			}
		})
		time.Sleep(5 * time.Millisecond)
		holder.EndVote(voters[0])
		other := b.LockerFor(testbed.ThreeStores)
		holdAndRelease(t, other)
		testbed.Must(t, other, "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce))
		holder.Heal(spare)
		promotion.Wait()
		checkEnds(t, lease)
	})
}

func TestLeaseEndsAfterAnEarlyExpiryInANestedSetHasAdmittedAWriter(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		locker := func(v *testbed.Bed) *quorum.Locker {
			inner := testbed.MustCombine(t, quorum.Consensus(), v.Members()[:3]...)
			return b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), inner, v.Spoil[3], v.Spoil[4]))
		}
		holder := b.View()
		holder.Inject(storetest.Always(testbed.RefuseConnection), 2, 4)
		lease := testbed.Must(t, locker(holder), "k", quorum.Wait(0))
		synctest.Wait()
		holder.Heal(2, 4)
		holder.EndVote(0)
		holdAndRelease(t, locker(b))
		checkEnds(t, lease)
	})
}

func TestResumeFailsAfterAnEarlyExpiryHasAdmittedAWriter(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		holder, other := b.View(), b.LockerFor(testbed.ThreeStores)
		lease, voters, _ := acquireYoung(holder)
		holder.EndVote(voters[0])
		holdAndRelease(t, other)
		time.Sleep(300 * time.Millisecond) // the lease adds its spare vote
		if _, err := other.Resume(t.Context(), testbed.MustMarshal(t, lease)); !errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Resume = %v, want ErrNotHeld", err)
		}
	})
}

// A Force and its release take place while the round that precedes the promotion waits for the spare store.
func TestForcedReaderCannotPromote(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		holder, operator := b.View(), b.View()
		reader, voters, spare := acquireYoung(holder, quorum.Shared())
		holder.Inject(storetest.Always(storetest.Latency(20*time.Millisecond)), spare)
		holder.Inject(storetest.Always(storetest.Latency(time.Millisecond)), voters[0])
		operator.Inject(storetest.Always(testbed.RefuseConnection), voters[0])
		l := operator.LockerFor(testbed.ThreeStores)
		time.AfterFunc(5*time.Millisecond, func() { testbed.ForceAndRelease(t, l) })
		if _, err := reader.Promote(t.Context()); err == nil {
			t.Error("Promote succeeded after another writer")
		}
		testbed.CheckForcedOut(t, reader)
	})
}

// A Force asks every store, not just a quorum, so that any of the lease's stores can report it.
func TestOneFaultDoesNotUndoAForce(t *testing.T) {
	for spare := range 3 {
		for _, failing := range []int{(spare + 1) % 3, (spare + 2) % 3} {
			t.Run(fmt.Sprintf("store %d has no vote, store %d fails", spare, failing), func(t *testing.T) {
				withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
					holder := b.View()
					holder.Inject(storetest.Always(testbed.RefuseConnection), spare) // like a competitor's attempt there
					lease := testbed.Must(t, holder.LockerFor(testbed.ThreeStores), "k")
					testbed.ForceAndRelease(t, b.LockerFor(testbed.ThreeStores))
					holder.Heal(spare)
					holder.Down(failing)
					checkEnds(t, lease)
				})
			})
		}
	}
}

// The Force follows the extension of the old votes, and precedes the repairs of the added stores. Only the old
// stores can report it, and they may have left before the holder extends the lease again.
func TestForceDuringTheMoveToAddedStoresEndsTheLease(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		holder, operator := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}, r.Client()
		lease := testbed.Must(t, holder.Client(), "k", quorum.NoRenew())
		b.Settle()
		r.Advance(3*time.Second, quorum.ChangeJoined)
		holder.Inject(testbed.OnVerb(storetest.VerbAcquire, storetest.Latency(20*time.Millisecond)), r.New.Stores...)
		time.AfterFunc(5*time.Millisecond, func() { testbed.ForceAndRelease(t, operator) })
		if err := lease.Extend(t.Context(), 15*time.Second); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("Extend = %v, want ErrLost", err)
		}
		testbed.CheckForcedOut(t, lease)
	})
}

func TestLeaseEndsIfAllOfItsStoresLoseTheirData(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		lease, voters, _ := acquireYoung(b)
		for _, i := range voters {
			b.Memory[i].Restart(false)
		}
		if time.Sleep(6 * time.Second); !errors.Is(lease.Err(), quorum.ErrLost) {
			t.Errorf("after a renewal the lease has the error %v, want ErrLost", lease.Err())
		}
	})
}

// Every vote is deleted, and one store then misses one renewal.
func TestDeletedLeaseEnds(t *testing.T) {
	for _, strategy := range []quorum.Strategy{quorum.Consensus(), quorum.Unanimous()} {
		for _, stores := range [][]int{{0, 1}, {0, 1, 2}} {
			t.Run(fmt.Sprintf("%v of %d", strategy, len(stores)), func(t *testing.T) {
				testbed.InBubble(t, len(stores), func(t *testing.T, b *testbed.Bed) {
					lease := testbed.Must(t, b.LockerFor(testbed.Layout{Stores: stores, Strategy: strategy}), "k")
					b.Settle()
					b.Inject(storetest.Always(testbed.RefuseConnection), 0)
					for _, i := range stores {
						b.EndVote(i)
					}
					time.Sleep(5 * time.Second)
					b.Heal(0)
					checkEnds(t, lease)
				})
			})
		}
	}
}
