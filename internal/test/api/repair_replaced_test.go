package api_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// These tests check that a lease ends once another client has held its lock, although it could add missing votes.

// endVote removes the vote for which b was first asked from store i, as an early expiry or a manual deletion does.
func (b *bed) endVote(i int) {
	b.t.Helper()
	if err := b.memory[i].Release(b.t.Context(), b.spoil[i].Log(storetest.Verbs(storetest.VerbAcquire))[0].Request); err != nil {
		b.t.Fatal(err)
	}
}

// holdAndRelease lets l acquire "k" and release it.
func holdAndRelease(t *testing.T, l *quorum.Locker) {
	t.Helper()
	if err := must(t, l, "k", quorum.Wait(0), quorum.AskOrder(quorum.AllAtOnce)).Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

// forceAndRelease lets l take "k" by force and release it. It may run on any goroutine.
func forceAndRelease(t *testing.T, l *quorum.Locker) {
	t.Helper()
	forced, err := l.Force(t.Context(), "k")
	if err == nil {
		err = forced.Release(t.Context())
	}
	if err != nil {
		t.Error(err)
	}
}

func checkForcedOut(t *testing.T, lease *quorum.Lease) {
	t.Helper()
	if lost := (*quorum.LostError)(nil); !errors.As(lease.Err(), &lost) || lost.Reason != quorum.LostForced {
		t.Errorf("the lease has the error %v, want LostForced", lease.Err())
	}
}

func checkEnds(t *testing.T, lease *quorum.Lease) {
	t.Helper()
	if time.Sleep(time.Minute); !errors.Is(lease.Err(), quorum.ErrLost) {
		t.Errorf("after four TTLs the lease has the error %v, want ErrLost", lease.Err())
	}
}

func TestLeaseEndsAfterAnEarlyExpiryHasAdmittedAWriter(t *testing.T) {
	type scene struct {
		holder         *bed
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
			must(t, s.other, "k", quorum.Shared())
		}},
		"the store misses one renewal first": {nil, func(t *testing.T, s scene) {
			later := must(t, s.other, "k", quorum.AskOrder(quorum.AllAtOnce))
			s.holder.down(s.expired)
			_ = s.lease.Extend(t.Context(), 15*time.Second) // the writer occupies the spare store
			if err := later.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			s.holder.heal(s.expired)
		}},
		"the writer comes after the store has reported the expiry": {nil, func(t *testing.T, s scene) {
			s.holder.inject(storetest.Always(storetest.Latency(20*time.Millisecond)), s.spare)
			var renewal sync.WaitGroup
			renewal.Go(func() { _ = s.lease.Extend(t.Context(), 15*time.Second) })
			time.Sleep(5 * time.Millisecond)
			holdAndRelease(t, s.other)
			renewal.Wait()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *bed) {
				holder := b.view()
				lease, voters, spare := holder.acquireYoung(c.options...)
				holder.endVote(voters[0])
				c.run(t, scene{holder, lease, b.lockerFor(threeStores), voters[0], spare})
				checkEnds(t, lease)
			})
		})
	}
}

// A writer comes and goes between the promotion's round and its conversion. Another reader then keeps the
// remaining vote from being converted, so that the failed promotion leaves it intact.
func TestReaderEndsIfItsPromotionFindsThatAVoteHasExpiredEarly(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		holder := b.view()
		lease, voters, spare := holder.acquireYoung(quorum.Shared())
		holder.inject(storetest.Always(refuseConnection), spare)
		holder.inject(onVerb(storetest.VerbAcquire, storetest.Latency(20*time.Millisecond)), voters...)
		var promotion sync.WaitGroup
		promotion.Go(func() {
			if _, err := lease.Promote(t.Context()); err == nil {
				t.Error("Promote succeeded after a writer")
			}
		})
		time.Sleep(5 * time.Millisecond)
		holder.endVote(voters[0])
		other := b.lockerFor(threeStores)
		holdAndRelease(t, other)
		must(t, other, "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce))
		holder.heal(spare)
		promotion.Wait()
		checkEnds(t, lease)
	})
}

func TestLeaseEndsAfterAnEarlyExpiryInANestedSetHasAdmittedAWriter(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		locker := func(v *bed) *quorum.Locker {
			inner := mustCombine(t, quorum.Consensus(), v.members()[:3]...)
			return b.lockerOf(mustCombine(t, quorum.Consensus(), inner, v.spoil[3], v.spoil[4]))
		}
		holder := b.view()
		holder.inject(storetest.Always(refuseConnection), 2, 4)
		lease := must(t, locker(holder), "k", quorum.Wait(0))
		synctest.Wait()
		holder.heal(2, 4)
		holder.endVote(0)
		holdAndRelease(t, locker(b))
		checkEnds(t, lease)
	})
}

func TestResumeFailsAfterAnEarlyExpiryHasAdmittedAWriter(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		holder, other := b.view(), b.lockerFor(threeStores)
		lease, voters, _ := holder.acquireYoung()
		holder.endVote(voters[0])
		holdAndRelease(t, other)
		time.Sleep(300 * time.Millisecond) // the lease adds its spare vote
		if _, err := other.Resume(t.Context(), mustMarshal(t, lease)); !errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Resume = %v, want ErrNotHeld", err)
		}
	})
}

// A Force and its release take place while the round that precedes the promotion waits for the spare store.
func TestForcedReaderCannotPromote(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		holder, operator := b.view(), b.view()
		reader, voters, spare := holder.acquireYoung(quorum.Shared())
		holder.inject(storetest.Always(storetest.Latency(20*time.Millisecond)), spare)
		holder.inject(storetest.Always(storetest.Latency(time.Millisecond)), voters[0])
		operator.inject(storetest.Always(refuseConnection), voters[0])
		l := operator.lockerFor(threeStores)
		time.AfterFunc(5*time.Millisecond, func() { forceAndRelease(t, l) })
		if _, err := reader.Promote(t.Context()); err == nil {
			t.Error("Promote succeeded after another writer")
		}
		checkForcedOut(t, reader)
	})
}

// A Force asks every store, not just a quorum, so that any of the lease's stores can report it.
func TestOneFaultDoesNotUndoAForce(t *testing.T) {
	for spare := range 3 {
		for _, failing := range []int{(spare + 1) % 3, (spare + 2) % 3} {
			t.Run(fmt.Sprintf("store %d has no vote, store %d fails", spare, failing), func(t *testing.T) {
				withForgetfulStores(t, func(t *testing.T, b *bed) {
					holder := b.view()
					holder.inject(storetest.Always(refuseConnection), spare) // like a competitor's attempt there
					lease := must(t, holder.lockerFor(threeStores), "k")
					forceAndRelease(t, b.lockerFor(threeStores))
					holder.heal(spare)
					holder.down(failing)
					checkEnds(t, lease)
				})
			})
		}
	}
}

// The Force follows the extension of the old votes, and precedes the repairs of the added stores. Only the old
// stores can report it, and they may have left before the holder extends the lease again.
func TestForceDuringTheMoveToAddedStoresEndsTheLease(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		holder, operator := rollout{b.view(), r.old, r.new}, r.client()
		lease := must(t, holder.client(), "k", quorum.NoRenew())
		b.settle()
		r.advance(3*time.Second, quorum.ChangeJoined)
		holder.inject(onVerb(storetest.VerbAcquire, storetest.Latency(20*time.Millisecond)), r.new.stores...)
		time.AfterFunc(5*time.Millisecond, func() { forceAndRelease(t, operator) })
		if err := lease.Extend(t.Context(), 15*time.Second); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("Extend = %v, want ErrLost", err)
		}
		checkForcedOut(t, lease)
	})
}

func TestLeaseEndsIfAllOfItsStoresLoseTheirData(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		lease, voters, _ := b.acquireYoung()
		for _, i := range voters {
			b.memory[i].Restart(false)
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
				inBubble(t, len(stores), func(t *testing.T, b *bed) {
					lease := must(t, b.lockerFor(layout{stores: stores, strategy: strategy}), "k")
					b.settle()
					b.inject(storetest.Always(refuseConnection), 0)
					for _, i := range stores {
						b.endVote(i)
					}
					time.Sleep(5 * time.Second)
					b.heal(0)
					checkEnds(t, lease)
				})
			})
		}
	}
}
