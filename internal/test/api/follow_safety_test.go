package api_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// These tests cover the ways in which a membership change could admit a second holder.

func TestNextChangeCanBeConfiguredRightAfterTheLastOne(t *testing.T) {
	inBubble(t, 9, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := r.client()
		must(t, l, "used")
		r.advance(0, quorum.ChangeDone)
		must(t, b.lockerFor(otherStores), "k")
		next := rollout{b, otherStores, thirdStores}
		next.follow(l)
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("TryAcquire = %v, want ErrHeld", err)
		}
		next.advance(3*time.Second, allSteps...)
		must(t, l, "free", quorum.Wait(0))
	})
}

func TestDuringChangeRejectsAnotherSetDuringAChange(t *testing.T) {
	inBubble(t, 9, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := r.client()
		lease := must(t, l, "k")
		r.advance(0, quorum.ChangeJoining)
		if _, err := quorum.DuringChange(t.Context(), l, b.lockerFor(thirdStores)); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("DuringChange = %v, want ErrMismatch", err)
		}
		r.advance(20*time.Second, quorum.ChangeDone)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestReverseChangeIsRejectedWhileTheEndOfTheLastOneCannotBeRead(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		cutOff := rollout{b.view(), threeStores, otherStores}
		cutOff.down(3, 4, 5)
		l := cutOff.client()
		must(t, l, "used")
		rollout{b, threeStores, otherStores}.advance(0, quorum.ChangeDone)
		if _, err := quorum.DuringChange(t.Context(), l, cutOff.lockerFor(threeStores)); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("DuringChange = %v, want ErrNoQuorum", err)
		}
	})
}

func TestClientThatMissedTheEndOfAChangeFollowsTheNextOne(t *testing.T) {
	for name, next := range map[string]layout{"back": threeStores, "onward": thirdStores} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 9, func(t *testing.T, b *bed) {
				r := rollout{b, threeStores, otherStores}
				l := r.client()
				must(t, l, "used")
				r.advance(3300*time.Millisecond, quorum.ChangeJoined)
				r.advance(0, quorum.ChangeDone)
				r = rollout{b, r.new, next}
				r.advance(3*time.Second, quorum.ChangeJoined)
				lease := must(t, r.follow(l), "k", quorum.Wait(0))
				if r.advance(20*time.Second, quorum.ChangeDone); lease.Err() != nil {
					t.Error(lease.Err())
				}
			})
		})
	}
}

func TestFollowerWithTheWrongNewMaxTTLIsRejected(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		with := func(maxTTL time.Duration) layout { return layout{stores: threeStores.stores, maxTTL: maxTTL} }
		r := rollout{b, with(time.Minute), with(5 * time.Second)}
		l := rollout{b, r.old, with(30 * time.Second)}.client()
		lease := must(t, l, "k")
		r.advance(0, quorum.ChangeOpened)
		if lease.Err() == nil {
			t.Errorf("the lease is valid for %v, but the new set allows only 5s", lease.Remaining())
		}
		if _, err := l.TryAcquire(t.Context(), "other"); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("TryAcquire = %v, want ErrMismatch", err)
		}
		r.follow(l)
		must(t, l, "corrected", quorum.Wait(0))
	})
}

// The stored fingerprint of the joint set may omit the shorter MaxTTL.
func TestChangeOfMaxTTLWithAnUnboundedJointFingerprintIsFollowed(t *testing.T) {
	for _, end := range []quorum.ChangeStage{quorum.ChangeDone, quorum.ChangeOld} {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			r := rollout{b, threeStores, layout{stores: threeStores.stores, maxTTL: 5 * time.Second}}
			running := must(t, r.client(), "running")
			b.settle()
			b.beginUnbounded(t)
			started := must(t, r.client(), "started")
			time.Sleep(20 * time.Second)
			r.advance(20*time.Second, end)
			if err := errors.Join(running.Err(), started.Err()); err != nil {
				t.Errorf("after %v: %v", end, err)
			}
		})
	}
}

// pausingContext calls pause when an operation first checks it.
type pausingContext struct {
	context.Context
	pause func()
}

func (c pausingContext) Err() error {
	c.pause()
	return c.Context.Err()
}

func TestExtendThatRacesAMoveRespectsTheLowerMaxTTL(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := rollout{b, layout{stores: threeStores.stores, maxTTL: time.Minute}, layout{stores: threeStores.stores, maxTTL: 5 * time.Second}}
		lease := must(t, r.client(), "k")
		ctx := pausingContext{t.Context(), sync.OnceFunc(func() { r.advance(3*time.Second, quorum.ChangeJoining) })}
		if err := lease.Extend(ctx, time.Minute); !errors.Is(err, quorum.ErrInvalidTTL) {
			t.Errorf("Extend = %v with %v remaining, want ErrInvalidTTL", err, lease.Remaining())
		}
	})
}

func TestDefaultTTLIsCappedIfConfigureRacesAnAcquisition(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, layout{stores: threeStores.stores, maxTTL: 5 * time.Second}}
		l := r.client()
		first := must(t, r.client(), "a")
		acquired := make(chan error)
		go func() {
			g, err := l.AcquireAll(t.Context(), []string{"a", "b"})
			if err == nil && g.Remaining() > 5*time.Second {
				t.Errorf("the leases last for %v", g.Remaining())
			}
			acquired <- err
		}()
		b.settle()
		r.advance(3*time.Second, allSteps...)
		if err := errors.Join(l.Configure(quorum.TTL(4*time.Second)), first.Release(t.Context()), <-acquired); err != nil {
			t.Error(err)
		}
	})
}

// A stage that an operator reads from some of the stores is only a lower bound.
func TestSecondOperatorDoesNotEndAQuarantineEarly(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		must(t, r.client(), "used")
		r.advance(time.Second, quorum.ChangeJoining)
		b.down(2)
		r.change(quorum.ChangeJoined)
		b.heal(2)
		b.memory[3].Restart(false)
		second := rollout{b.view(), r.old, r.new}
		second.down(1)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, _ = quorum.Change(ctx, second.lockerFor(r.old), second.lockerFor(r.new), quorum.ChangeJoining)
		request := quorum.Request{Set: serves(t, b, 4)[0], MaxTTL: 15 * time.Second, Limit: time.Second}
		if step, err := b.memory[3].ReadStep(t.Context(), request); err != nil || step.Quarantine == "" {
			t.Errorf("the store that lost its data is not quarantined: %+v, %v", step, err)
		}
	})
}

func TestAcquireAllTakesEachKeyOnTheCurrentSet(t *testing.T) {
	inBubble(t, 9, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := r.client()
		first, second := must(t, r.client(), "a"), must(t, r.client(), "b")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		acquired := make(chan error)
		go func() {
			_, err := l.AcquireAll(ctx, []string{"a", "b"})
			acquired <- err
		}()
		b.settle()
		r.advance(3*time.Second, allSteps...)
		b.down(0, 1, 2)
		rollout{b, otherStores, thirdStores}.follow(l)
		err := first.Release(t.Context())
		time.Sleep(5 * time.Second)
		if err := errors.Join(err, second.Release(t.Context()), <-acquired); err != nil {
			t.Error(err)
		}
	})
}

func TestAbandonWithoutTheNewStoresAdmitsNoSecondHolder(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		holder := must(t, r.client(), "k")
		r.advance(3*time.Second, quorum.ChangeJoined)
		first := rollout{b.view(), r.old, r.new}
		first.inject(onVerb(storetest.VerbServe, storetest.Fail(nil)), 0, 1, 2)
		_, _ = first.attempt(quorum.ChangeOpened, 20*time.Second)

		second := rollout{b.view(), r.old, r.new}
		second.down(3, 4, 5)
		if _, err := second.attempt(quorum.ChangeOld, 20*time.Second); err != nil {
			return
		}
		if other, err := second.client().Acquire(t.Context(), "k", quorum.Wait(time.Minute)); err == nil && holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), other.Token())
		}
	})
}

func TestDelayedOpeningOfAnAbandonedChangeDoesNotShortenTheRetry(t *testing.T) {
	for name, next := range map[string]layout{"disjoint": otherStores, "overlapping": {stores: []int{0, 1, 3}}} {
		t.Run(name, func(t *testing.T) { testDelayedOpening(t, next) })
	}
}

func testDelayedOpening(t *testing.T, next layout) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, next}
		must(t, b.lockerFor(r.old), "used")
		r.advance(0, quorum.ChangeJoined)
		first := rollout{b.view(), r.old, r.new}
		first.inject(onVerb(storetest.VerbServe, storetest.LateApply(10*time.Second, storetest.ErrSpoiled)), 0, 1, 2, 3, 4, 5)
		_, _ = first.attempt(quorum.ChangeOpened, 15500*time.Millisecond)
		r.advance(0, quorum.ChangeOld, quorum.ChangeJoining)
		time.Sleep(12 * time.Second)

		holder := must(t, b.lockerFor(r.old), "k")
		if err := holder.SetValue(t.Context(), "v"); err != nil {
			t.Fatal(err)
		}
		r.advance(0, quorum.ChangeDone)
		other := must(t, b.lockerFor(r.new), "k")
		if holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), other.Token())
		}
		if got, err := other.Value(t.Context()); got != "v" {
			t.Errorf("Value = %q, %v, want v", got, err)
		}
	})
}

func TestChangeCannotBeAbandonedOnceAnOldQuorumHasCommitted(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		lease := must(t, r.client(), "k")
		r.advance(3*time.Second, quorum.ChangeJoined)
		first := rollout{b.view(), r.old, r.new}
		first.inject(storetest.On(storetest.Nth(storetest.VerbServe, 4), storetest.Freeze()), 0, 1, 2) // the opening
		_, _ = first.attempt(quorum.ChangeOpened, 15500*time.Millisecond)

		second := rollout{b.view(), r.old, r.new}
		second.down(3, 4, 5)
		if _, err := second.attempt(quorum.ChangeOld, time.Minute); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("abandon = %v, want ErrMismatch", err)
		}
		if r.advance(20*time.Second, quorum.ChangeDone); lease.Err() != nil {
			t.Error(lease.Err())
		}
	})
}

// The second call replaces the change while the lease is still collecting votes from the added stores.
func TestConcurrentCallsOfDuringChangeAdmitNoSecondHolder(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		mistyped, corrected := rollout{b.view(), r.old, r.new}, rollout{b.view(), r.old, r.new}
		mistyped.hang(3, 4, 5)
		l := mistyped.client()
		holder := must(t, l, "k")
		r.advance(0, quorum.ChangeJoining)

		for _, i := range r.new.stores {
			corrected.spoil[i].Set(onVerb(storetest.VerbAcquire, storetest.Fail(nil)), storetest.Always(storetest.Latency(10*time.Millisecond)))
		}
		to := corrected.lockerFor(r.new)
		var calls sync.WaitGroup
		for range 2 {
			calls.Go(func() {
				result, err := quorum.DuringChange(t.Context(), l, to)
				if err != nil {
					t.Error(err)
				}
				_ = result.Close(t.Context())
			})
			time.Sleep(1500 * time.Millisecond)
		}
		calls.Wait()
		corrected.down(3, 4, 5)

		r.advance(0, quorum.ChangeOpened)
		other := must(t, b.lockerFor(r.new), "k")
		if holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), other.Token())
		}
	})
}

// The added stores fail briefly, and contenders query them before the holder does. A contender that
// an old store has rejected must not raise their counters.
func TestRejectedContenderGetsNoVoteFromAddedStoresThatFailedBefore(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		holder, others := rollout{b.view(), r.old, r.new}, rollout{b.view(), r.old, r.new}
		for _, s := range holder.spoil {
			s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
		}
		lease := must(t, holder.client(), "k")
		b.settle()
		holder.inject(refuseConnections(), r.new.stores...)
		r.advance(0, quorum.ChangeJoining)
		others.inject(refuseConnections(), r.new.stores...)
		contenders := []*quorum.Locker{others.client(), others.client(), others.client()}
		for n, l := range contenders {
			_, _ = l.TryAcquire(t.Context(), fmt.Sprint("other", n))
		}
		b.settle()
		others.heal(r.new.stores...)
		for _, l := range contenders {
			if _, err := l.TryAcquire(t.Context(), "k"); err == nil {
				t.Fatal("a contender acquired the held lock")
			}
		}
		synctest.Wait()
		for _, i := range r.new.stores {
			for _, c := range others.spoil[i].Log(storetest.Verbs(storetest.VerbAcquire)) {
				if c.Request.Key == "k" && c.Done && c.Err == nil {
					t.Errorf("added store %d granted a vote to a contender that the old stores rejected", i)
				}
			}
		}
		holder.heal(r.new.stores...)
		time.Sleep(3 * time.Second)
		r.advance(20*time.Second, quorum.ChangeDone)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}

// A set has the same fingerprint however its stores are listed, but a quorum rule refers to stores by
// their index. A lease that returns to a set must therefore use the rule of the new list.
func TestGroupThatReturnsToAReorderedSetKeepsMutualExclusion(t *testing.T) {
	inBubble(t, 4, func(t *testing.T, b *bed) {
		defer b.settle()
		weights := quorum.Weighted(map[string]int{"a": 2, "b": 1, "c": 1, "d": 1})
		first := layout{stores: []int{0, 1, 2, 3}, strategy: weights}
		second := layout{stores: []int{0, 1, 2, 3}}
		reordered := layout{stores: []int{3, 2, 1, 0}, strategy: weights}

		links := b.view()
		holder := links.lockerFor(first)
		group, err := holder.AcquireAll(t.Context(), []string{"k1", "k2"})
		if err != nil {
			t.Fatal(err)
		}
		for _, sets := range [][2]layout{{first, second}, {second, reordered}} {
			rollout{links, sets[0], sets[1]}.follow(holder)
			rollout{b, sets[0], sets[1]}.advance(2*time.Second, allSteps...)
		}
		if err := group.Err(); err != nil {
			t.Fatal(err)
		}

		links.down(0, 1) // c and d have two of the five votes
		contender, err := b.lockerFor(reordered).Acquire(t.Context(), "k2", quorum.Wait(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		if lease := group.Leases()[1]; lease.Err() == nil {
			t.Errorf("the leases with tokens %d and %d are both valid", lease.Token(), contender.Token())
		}
	})
}
