package membership_test

import (
	"context"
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

// These tests cover the ways in which a membership change could admit a second holder.

func TestNextChangeCanBeConfiguredRightAfterTheLastOne(t *testing.T) {
	testbed.InBubble(t, 9, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		l := r.Client()
		testbed.Must(t, l, "used")
		r.Advance(0, quorum.ChangeDone)
		testbed.Must(t, b.LockerFor(testbed.OtherStores), "k")
		next := testbed.Rollout{Bed: b, Old: testbed.OtherStores, New: thirdStores}
		next.Follow(l)
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("TryAcquire = %v, want ErrHeld", err)
		}
		next.Advance(3*time.Second, testbed.AllSteps...)
		testbed.Must(t, l, "free", quorum.Wait(0))
	})
}

func TestDuringChangeRejectsAnotherSetDuringAChange(t *testing.T) {
	testbed.InBubble(t, 9, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		l := r.Client()
		lease := testbed.Must(t, l, "k")
		r.Advance(0, quorum.ChangeJoining)
		if _, err := quorum.DuringChange(t.Context(), l, b.LockerFor(thirdStores)); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("DuringChange = %v, want ErrMismatch", err)
		}
		r.Advance(20*time.Second, quorum.ChangeDone)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestReverseChangeIsRejectedWhileTheEndOfTheLastOneCannotBeRead(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		cutOff := testbed.Rollout{Bed: b.View(), Old: testbed.ThreeStores, New: testbed.OtherStores}
		cutOff.Down(3, 4, 5)
		l := cutOff.Client()
		testbed.Must(t, l, "used")
		testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}.Advance(0, quorum.ChangeDone)
		if _, err := quorum.DuringChange(t.Context(), l, cutOff.LockerFor(testbed.ThreeStores)); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("DuringChange = %v, want ErrNoQuorum", err)
		}
	})
}

func TestClientThatMissedTheEndOfAChangeFollowsTheNextOne(t *testing.T) {
	for name, next := range map[string]testbed.Layout{"back": testbed.ThreeStores, "onward": thirdStores} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 9, func(t *testing.T, b *testbed.Bed) {
				r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
				l := r.Client()
				testbed.Must(t, l, "used")
				r.Advance(3300*time.Millisecond, quorum.ChangeJoined)
				r.Advance(0, quorum.ChangeDone)
				r = testbed.Rollout{Bed: b, Old: r.New, New: next}
				r.Advance(3*time.Second, quorum.ChangeJoined)
				lease := testbed.Must(t, r.Follow(l), "k", quorum.Wait(0))
				if r.Advance(20*time.Second, quorum.ChangeDone); lease.Err() != nil {
					t.Error(lease.Err())
				}
			})
		})
	}
}

func TestFollowerWithTheWrongNewMaxTTLIsRejected(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		with := func(maxTTL time.Duration) testbed.Layout {
			return testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: maxTTL}
		}
		r := testbed.Rollout{Bed: b, Old: with(time.Minute), New: with(5 * time.Second)}
		l := testbed.Rollout{Bed: b, Old: r.Old, New: with(30 * time.Second)}.Client()
		lease := testbed.Must(t, l, "k")
		r.Advance(0, quorum.ChangeOpened)
		if lease.Err() == nil {
			t.Errorf("the lease is valid for %v, but the new set allows only 5s", lease.Remaining())
		}
		if _, err := l.TryAcquire(t.Context(), "other"); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("TryAcquire = %v, want ErrMismatch", err)
		}
		r.Follow(l)
		testbed.Must(t, l, "corrected", quorum.Wait(0))
	})
}

// The stored fingerprint of the joint set may omit the shorter MaxTTL.
func TestChangeOfMaxTTLWithAnUnboundedJointFingerprintIsFollowed(t *testing.T) {
	for _, end := range []quorum.ChangeStage{quorum.ChangeDone, quorum.ChangeOld} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 5 * time.Second}}
			running := testbed.Must(t, r.Client(), "running")
			b.Settle()
			beginUnbounded(b, t)
			started := testbed.Must(t, r.Client(), "started")
			time.Sleep(20 * time.Second)
			r.Advance(20*time.Second, end)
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
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 5 * time.Second}}
		lease := testbed.Must(t, r.Client(), "k")
		ctx := pausingContext{t.Context(), sync.OnceFunc(func() { r.Advance(3*time.Second, quorum.ChangeJoining) })}
		if err := lease.Extend(ctx, time.Minute); !errors.Is(err, quorum.ErrInvalidTTL) {
			t.Errorf("Extend = %v with %v remaining, want ErrInvalidTTL", err, lease.Remaining())
		}
	})
}

func TestDefaultTTLIsCappedIfConfigureRacesAnAcquisition(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 5 * time.Second}}
		l := r.Client()
		first := testbed.Must(t, r.Client(), "a")
		acquired := make(chan error)
		go func() {
			g, err := l.AcquireAll(t.Context(), []string{"a", "b"})
			if err == nil && g.Remaining() > 5*time.Second {
				t.Errorf("the leases last for %v", g.Remaining())
			}
			acquired <- err
		}()
		b.Settle()
		r.Advance(3*time.Second, testbed.AllSteps...)
		if err := errors.Join(l.Configure(quorum.TTL(4*time.Second)), first.Release(t.Context()), <-acquired); err != nil {
			t.Error(err)
		}
	})
}

// A stage that an operator reads from some of the stores is only a lower bound.
func TestSecondOperatorDoesNotEndAQuarantineEarly(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		testbed.Must(t, r.Client(), "used")
		r.Advance(time.Second, quorum.ChangeJoining)
		b.Down(2)
		r.Change(quorum.ChangeJoined)
		b.Heal(2)
		b.Memory[3].Restart(false)
		second := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		second.Down(1)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, _ = quorum.Change(ctx, second.LockerFor(r.Old), second.LockerFor(r.New), quorum.ChangeJoining)
		request := quorum.Request{Set: serves(t, b, 4)[0], MaxTTL: 15 * time.Second, Limit: time.Second}
		if step, err := b.Memory[3].ReadStep(t.Context(), request); err != nil || step.Quarantine == "" {
			t.Errorf("the store that lost its data is not quarantined: %+v, %v", step, err)
		}
	})
}

func TestAcquireAllTakesEachKeyOnTheCurrentSet(t *testing.T) {
	testbed.InBubble(t, 9, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		l := r.Client()
		first, second := testbed.Must(t, r.Client(), "a"), testbed.Must(t, r.Client(), "b")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		acquired := make(chan error)
		go func() {
			_, err := l.AcquireAll(ctx, []string{"a", "b"})
			acquired <- err
		}()
		b.Settle()
		r.Advance(3*time.Second, testbed.AllSteps...)
		b.Down(0, 1, 2)
		testbed.Rollout{Bed: b, Old: testbed.OtherStores, New: thirdStores}.Follow(l)
		err := first.Release(t.Context())
		time.Sleep(5 * time.Second)
		if err := errors.Join(err, second.Release(t.Context()), <-acquired); err != nil {
			t.Error(err)
		}
	})
}

func TestAbandonWithoutTheNewStoresAdmitsNoSecondHolder(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		holder := testbed.Must(t, r.Client(), "k")
		r.Advance(3*time.Second, quorum.ChangeJoined)
		first := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		first.Inject(testbed.OnVerb(storetest.VerbServe, storetest.Fail(nil)), 0, 1, 2)
		_, _ = first.Attempt(quorum.ChangeOpened, 20*time.Second)

		second := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		second.Down(3, 4, 5)
		if _, err := second.Attempt(quorum.ChangeOld, 20*time.Second); err != nil {
			return
		}
		if other, err := second.Client().Acquire(t.Context(), "k", quorum.Wait(time.Minute)); err == nil && holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), other.Token())
		}
	})
}

func TestDelayedOpeningOfAnAbandonedChangeDoesNotShortenTheRetry(t *testing.T) {
	for name, next := range map[string]testbed.Layout{"disjoint": testbed.OtherStores, "overlapping": {Stores: []int{0, 1, 3}}} {
		t.Run(name, func(t *testing.T) { testDelayedOpening(t, next) })
	}
}

func testDelayedOpening(t *testing.T, next testbed.Layout) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: next}
		testbed.Must(t, b.LockerFor(r.Old), "used")
		r.Advance(0, quorum.ChangeJoined)
		first := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		first.Inject(testbed.OnVerb(storetest.VerbServe, storetest.LateApply(10*time.Second, storetest.ErrSpoiled)), 0, 1, 2, 3, 4, 5)
		_, _ = first.Attempt(quorum.ChangeOpened, 15500*time.Millisecond)
		r.Advance(0, quorum.ChangeOld, quorum.ChangeJoining)
		time.Sleep(12 * time.Second)

		holder := testbed.Must(t, b.LockerFor(r.Old), "k")
		if err := holder.SetValue(t.Context(), "v"); err != nil {
			t.Fatal(err)
		}
		r.Advance(0, quorum.ChangeDone)
		other := testbed.Must(t, b.LockerFor(r.New), "k")
		if holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), other.Token())
		}
		if got, err := other.Value(t.Context()); got != "v" {
			t.Errorf("Value = %q, %v, want v", got, err)
		}
	})
}

func TestChangeCannotBeAbandonedOnceAnOldQuorumHasCommitted(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		lease := testbed.Must(t, r.Client(), "k")
		r.Advance(3*time.Second, quorum.ChangeJoined)
		first := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		first.Inject(storetest.On(storetest.Nth(storetest.VerbServe, 4), storetest.Freeze()), 0, 1, 2) // the opening
		_, _ = first.Attempt(quorum.ChangeOpened, 15500*time.Millisecond)

		second := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		second.Down(3, 4, 5)
		if _, err := second.Attempt(quorum.ChangeOld, time.Minute); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("abandon = %v, want ErrMismatch", err)
		}
		if r.Advance(20*time.Second, quorum.ChangeDone); lease.Err() != nil {
			t.Error(lease.Err())
		}
	})
}

// The second call replaces the change while the lease is still collecting votes from the added stores.
func TestConcurrentCallsOfDuringChangeAdmitNoSecondHolder(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		mistyped, corrected := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}, testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		mistyped.Hang(3, 4, 5)
		l := mistyped.Client()
		holder := testbed.Must(t, l, "k")
		r.Advance(0, quorum.ChangeJoining)

		for _, i := range r.New.Stores {
			corrected.Spoil[i].Set(testbed.OnVerb(storetest.VerbAcquire, storetest.Fail(nil)), storetest.Always(storetest.Latency(10*time.Millisecond)))
		}
		to := corrected.LockerFor(r.New)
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
		corrected.Down(3, 4, 5)

		r.Advance(0, quorum.ChangeOpened)
		other := testbed.Must(t, b.LockerFor(r.New), "k")
		if holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), other.Token())
		}
	})
}

// The added stores fail briefly, and contenders query them before the holder does. A contender that
// an old store has rejected must not raise their counters.
func TestRejectedContenderGetsNoVoteFromAddedStoresThatFailedBefore(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		holder, others := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}, testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		for _, s := range holder.Spoil {
			s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
		}
		lease := testbed.Must(t, holder.Client(), "k")
		b.Settle()
		holder.Inject(testbed.RefuseConnections(), r.New.Stores...)
		r.Advance(0, quorum.ChangeJoining)
		others.Inject(testbed.RefuseConnections(), r.New.Stores...)
		contenders := []*quorum.Locker{others.Client(), others.Client(), others.Client()}
		for n, l := range contenders {
			_, _ = l.TryAcquire(t.Context(), fmt.Sprint("other", n))
		}
		b.Settle()
		others.Heal(r.New.Stores...)
		for _, l := range contenders {
			if _, err := l.TryAcquire(t.Context(), "k"); err == nil {
				t.Fatal("a contender acquired the held lock")
			}
		}
		synctest.Wait()
		for _, i := range r.New.Stores {
			for _, c := range others.Spoil[i].Log(storetest.Verbs(storetest.VerbAcquire)) {
				if c.Request.Key == "k" && c.Done && c.Err == nil {
					t.Errorf("added store %d granted a vote to a contender that the old stores rejected", i)
				}
			}
		}
		holder.Heal(r.New.Stores...)
		time.Sleep(3 * time.Second)
		r.Advance(20*time.Second, quorum.ChangeDone)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}

// A set has the same fingerprint however its stores are listed, but a quorum rule refers to stores by
// their index. A lease that returns to a set must therefore use the rule of the new list.
func TestGroupThatReturnsToAReorderedSetKeepsMutualExclusion(t *testing.T) {
	testbed.InBubble(t, 4, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		weights := quorum.Weighted(map[string]int{"a": 2, "b": 1, "c": 1, "d": 1})
		first := testbed.Layout{Stores: []int{0, 1, 2, 3}, Strategy: weights}
		second := testbed.Layout{Stores: []int{0, 1, 2, 3}}
		reordered := testbed.Layout{Stores: []int{3, 2, 1, 0}, Strategy: weights}

		links := b.View()
		holder := links.LockerFor(first)
		group, err := holder.AcquireAll(t.Context(), []string{"k1", "k2"})
		if err != nil {
			t.Fatal(err)
		}
		for _, sets := range [][2]testbed.Layout{{first, second}, {second, reordered}} {
			testbed.Rollout{Bed: links, Old: sets[0], New: sets[1]}.Follow(holder)
			testbed.Rollout{Bed: b, Old: sets[0], New: sets[1]}.Advance(2*time.Second, testbed.AllSteps...)
		}
		if err := group.Err(); err != nil {
			t.Fatal(err)
		}

		links.Down(0, 1) // c and d have two of the five votes
		contender, err := b.LockerFor(reordered).Acquire(t.Context(), "k2", quorum.Wait(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		if lease := group.Leases()[1]; lease.Err() == nil {
			t.Errorf("the leases with tokens %d and %d are both valid", lease.Token(), contender.Token())
		}
	})
}
