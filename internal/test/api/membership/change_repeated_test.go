package membership_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// An operator is cut off during its wait. A second operator completes the change, reverses it and
// starts it again.
func TestOperatorOfAReversedChangeDoesNotShortenTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		first := r.Without()
		wait := startChange(first, quorum.ChangeDone)
		time.Sleep(time.Second)
		first.Down(0, 1, 2, 3, 4, 5)
		r.Advance(0, quorum.ChangeDone)
		testbed.Rollout{Bed: b, Old: r.New, New: r.Old}.Advance(0, quorum.ChangeDone)

		holder := testbed.Must(t, b.LockerFor(r.Old), "k", quorum.Wait(time.Second))
		r.Advance(0, quorum.ChangeJoined)
		first.Heal(0, 1, 2, 3, 4, 5)
		wait()
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

// As above, but the operator is cut off while it copies the values, which has no time limit.
func TestOperatorThatIsCutOffDuringTheCopyDoesNotShortenTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		const maxTTL = 5 * time.Second
		r := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: maxTTL}, New: testbed.Layout{Stores: testbed.OtherStores.Stores, MaxTTL: maxTTL}}
		b.UseOnce(r.Old)
		r.Advance(0, quorum.ChangeJoined)
		first, all := r.Without(), []int{0, 1, 2, 3, 4, 5}
		wait := startChange(first, quorum.ChangeDone)
		time.Sleep(time.Second)
		copying := lastOf(storetest.VerbRaise, storetest.VerbServes, storetest.VerbValue)
		first.Inject(storetest.On(copying, storetest.Do(func() { first.Hang(all...) }), storetest.Hang()), all...)
		time.Sleep(maxTTL - time.Second + time.Millisecond)
		r.Advance(0, quorum.ChangeDone)
		testbed.Rollout{Bed: b, Old: r.New, New: r.Old}.Advance(0, quorum.ChangeDone)

		holder := testbed.Must(t, b.LockerFor(r.Old), "k", quorum.Wait(time.Second))
		r.Advance(0, quorum.ChangeJoined)
		first.Heal(all...)
		wait()
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

// lastOf matches the last of the verbs once the others have been called in order.
func lastOf(verbs ...storetest.Verb) func(storetest.Call) bool {
	var mu sync.Mutex
	return func(c storetest.Call) bool {
		mu.Lock()
		defer mu.Unlock()
		if c.Verb == verbs[0] && len(verbs) > 1 {
			verbs = verbs[1:]
			return false
		}
		return c.Verb == verbs[0]
	}
}

// forEachUpdate runs a test on six stores for each of the first four updates that an operator sends
// to a store. duplicate returns a rule that delivers that update again after a delay.
func forEachUpdate(t *testing.T, test func(t *testing.T, r testbed.Rollout, duplicate func(time.Duration) storetest.Rule)) {
	for n := 1; n <= 4; n++ {
		t.Run(fmt.Sprint("update ", n), func(t *testing.T) {
			testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
				r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
				b.UseOnce(r.Old)
				test(t, r, func(delay time.Duration) storetest.Rule {
					return storetest.On(storetest.Nth(storetest.VerbServe, n), storetest.Double(delay))
				})
			})
		})
	}
}

// Duplicates of the requests that opened the new set arrive after the change has been reversed and
// started again.
func TestDelayedOpeningOfAReversedChangeDoesNotOpenTheRepeatedChange(t *testing.T) {
	forEachUpdate(t, func(t *testing.T, r testbed.Rollout, duplicate func(time.Duration) storetest.Rule) {
		r.Advance(0, quorum.ChangeJoined)
		first := r.Without()
		first.Inject(duplicate(20*time.Second), 3, 4)
		first.Advance(0, quorum.ChangeDone)
		testbed.Rollout{Bed: r.Bed, Old: r.New, New: r.Old}.Advance(0, quorum.ChangeDone)

		holder := testbed.Must(t, r.LockerFor(r.Old), "k", quorum.Wait(time.Second), quorum.NoRenew())
		contender := r.Client()
		r.Advance(7*time.Second, quorum.ChangeJoined)
		testbed.CheckSingleHolder(t, holder, contender, 0)
	})
}

// During the wait of a repeated change, duplicates of an abandon's requests arrive. If they restore
// the old set, duplicates of the change's own requests hide that.
func TestDelayedJoinDoesNotHideADelayedAbandon(t *testing.T) {
	forEachUpdate(t, func(t *testing.T, r testbed.Rollout, duplicate func(time.Duration) storetest.Rule) {
		r.Advance(0, quorum.ChangeJoined)
		abandon := r.Without()
		abandon.Inject(duplicate(10*time.Second), 0, 1)
		abandon.Advance(0, quorum.ChangeOld)

		retry := r.Without()
		retry.Inject(storetest.On(storetest.Nth(storetest.VerbServe, 2), storetest.Double(11*time.Second)), 0, 1)
		wait := startChange(retry, quorum.ChangeDone)
		time.Sleep(10500 * time.Millisecond)
		holder, err := r.LockerFor(r.Old).TryAcquire(t.Context(), "k")
		if wait(); err == nil {
			testbed.CheckSingleHolder(t, holder, r.LockerFor(r.New), 0)
		}
	})
}

// A duplicate of an abandon's request arrives at one store, which the abandon reached only in a second
// call. If it restores the old set, the store forms a quorum with one that has missed the retry, and a
// concurrent operator hides that.
func TestDelayedAbandonAtOneStoreDoesNotShortenTheWaitOfConcurrentRetries(t *testing.T) {
	forEachUpdate(t, func(t *testing.T, r testbed.Rollout, duplicate func(time.Duration) storetest.Rule) {
		r.Advance(0, quorum.ChangeJoined)
		r.Without(0).Change(quorum.ChangeOld)
		abandon := r.Without()
		abandon.Inject(duplicate(13*time.Second), 0)
		abandon.Advance(0, quorum.ChangeOld)

		wait := startChange(r.Without(2), quorum.ChangeDone)
		time.Sleep(13500 * time.Millisecond)
		holder, err := r.LockerFor(r.Old).TryAcquire(t.Context(), "k")
		r.Without(2).Change(quorum.ChangeJoined)
		if wait(); err == nil {
			testbed.CheckSingleHolder(t, holder, r.LockerFor(r.New), 0)
		}
	})
}

// An abandon is interrupted, and its last requests arrive during the wait of the change, which
// continues. A concurrent operator hides their effect.
func TestInterruptedAbandonDoesNotShortenTheWait(t *testing.T) {
	for n := 1; n <= 2; n++ {
		t.Run(fmt.Sprint("update ", n), func(t *testing.T) {
			testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
				r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
				b.UseOnce(r.Old)
				r.Advance(0, quorum.ChangeJoined)
				abandon := r.Without()
				abandon.Inject(storetest.On(storetest.Nth(storetest.VerbServe, n),
					storetest.Latency(time.Millisecond), storetest.LateApply(10*time.Second, storetest.ErrSpoiled)), 0, 1, 2)
				_, _ = abandon.Attempt(quorum.ChangeOld, 1500*time.Microsecond)

				wait := startChange(r.Without(), quorum.ChangeDone)
				time.Sleep(10500 * time.Millisecond)
				holder, err := b.LockerFor(r.Old).TryAcquire(t.Context(), "k")
				r.Change(quorum.ChangeJoined)
				if wait(); err == nil {
					testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
				}
			})
		})
	}
}

// failCommits makes updates of the stores fail once the operator has raised the added stores, which
// precedes the commit.
func failCommits(r testbed.Rollout, stores ...int) {
	var raised atomic.Bool
	r.Inject(testbed.OnVerb(storetest.VerbRaise, storetest.Do(func() { raised.Store(true) })), r.New.Stores...)
	commits := func(c storetest.Call) bool { return c.Verb == storetest.VerbServe && raised.Load() }
	r.Inject(storetest.On(commits, storetest.Fail(nil)), stores...)
}

// Only store 0 has committed when the change is abandoned, and the request that restores it is delayed.
// The repeated change misses store 2, so it needs the commit of store 0, which it then fails to open.
func TestDelayedAbandonDoesNotUndoACommitOfTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		r.Advance(0, quorum.ChangeJoined)
		first := r.Without()
		failCommits(first, 1, 2)
		_, _ = first.Attempt(quorum.ChangeDone, 17*time.Second)

		abandon := r.Without()
		abandon.Inject(testbed.OnVerb(storetest.VerbServe, storetest.LateApply(20*time.Second, storetest.ErrSpoiled)), 0)
		abandon.Change(quorum.ChangeOld)

		retry := r.Without(2)
		retry.Change(quorum.ChangeJoined)
		failCommits(retry, 0)
		retry.Change(quorum.ChangeDone)
		time.Sleep(6 * time.Second)
		if holder, err := b.LockerFor(r.Old).TryAcquire(t.Context(), "k"); err == nil {
			testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
		}
	})
}

// Store 2 misses the last stage of a change and joins the reversal just before its wait ends. It is
// then back at ChangeJoined less than MaxTTL after a partly cut-off operator saw it at ChangeOpened.
func TestStoreThatJoinsAReversalLateDoesNotShortenTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{2, 3, 4}}}
		b.UseOnce(r.Old)
		r.Advance(0, quorum.ChangeOpened)
		first, second := r.Without(0, 1, 3, 4), r.Without(2)
		wait := startChange(first, quorum.ChangeDone)
		second.Change(quorum.ChangeDone)
		reversed := startChange(testbed.Rollout{Bed: second.Bed, Old: r.New, New: r.Old}, quorum.ChangeDone)
		time.Sleep(14500 * time.Millisecond)
		first.Down(2)
		second.Heal(2)
		reversed()

		r.Advance(0, quorum.ChangeJoining)
		second.Inject(testbed.OnVerb(storetest.VerbServe, storetest.Fail(nil)), 1, 2)
		_, _ = second.Attempt(quorum.ChangeJoined, 100*time.Millisecond)
		first.Heal(0, 3, 4)
		time.Sleep(8 * time.Second)
		holder := testbed.Must(t, b.LockerFor(r.Old), "k", quorum.Wait(time.Second), quorum.NoRenew())
		r.Advance(0, quorum.ChangeJoined)
		first.Heal(1, 2)
		wait()
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

// During its wait, an operator loses its connections to all but two old stores. A second operator,
// which cannot reach one of those, completes the change, reverses it and starts it again.
func TestOperatorThatReachesOnlyAnOldQuorumDoesNotShortenTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		first, second := r.Without(), r.Without(1)
		wait := startChange(first, quorum.ChangeDone)
		time.Sleep(time.Second)
		first.Down(2, 3, 4, 5)
		second.Change(quorum.ChangeDone)
		testbed.Rollout{Bed: second.Bed, Old: r.New, New: r.Old}.Change(quorum.ChangeDone)

		holder := testbed.Must(t, second.LockerFor(r.Old), "k", quorum.Wait(time.Second))
		second.Change(quorum.ChangeJoined)
		first.Heal(2, 3, 4, 5)
		wait()
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

// An operator has seen the new set open, and then reaches only a store that has missed the change
// and rejects updates. A second operator completes the change, reverses it and starts it again.
func TestOperatorThatRetriesAReadmissionDoesNotOpenTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{2, 3, 4}}}
		b.UseOnce(r.Old)
		first, second := r.Without(), r.Without(2)
		second.Change(quorum.ChangeOpened)
		first.Inject(testbed.OnVerb(storetest.VerbServe, storetest.Fail(nil)), 0, 1, 2, 3, 4)
		wait := startChange(first, quorum.ChangeDone)
		time.Sleep(500 * time.Millisecond)
		first.Down(0, 1, 3, 4)
		second.Change(quorum.ChangeDone)
		testbed.Rollout{Bed: second.Bed, Old: r.New, New: r.Old}.Change(quorum.ChangeDone)

		holder := testbed.Must(t, second.LockerFor(r.Old), "k", quorum.Wait(time.Second))
		second.Change(quorum.ChangeJoined)
		first.Heal(0, 1, 3, 4)
		wait()
		testbed.CheckSingleHolder(t, holder, second.LockerFor(r.New), 0)
	})
}

// The connections of an operator with a long CallLimit hang when it begins to finish the change. A
// second operator completes the change, reverses it and starts it again.
func TestOperatorWithALongCallLimitDoesNotOpenTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		r.Advance(0, quorum.ChangeOpened)
		first, all := b.View(), []int{0, 1, 2, 3, 4, 5}
		patient := func(i int) *quorum.Locker {
			set := testbed.MustCombine(t, quorum.Consensus(), first.Spoil[i], first.Spoil[i+1], first.Spoil[i+2])
			return first.LockerOf(set, quorum.MaxTTL(15*time.Second), quorum.TTL(15*time.Second), quorum.CallLimit(8*time.Second))
		}
		first.Inject(testbed.OnVerb(storetest.VerbServe, storetest.Hang()), all...)
		from, to, done := patient(0), patient(3), make(chan error)
		go func() {
			_, err := quorum.Change(t.Context(), from, to, quorum.ChangeDone)
			done <- err
		}()
		time.Sleep(100 * time.Millisecond)
		first.Hang(all...)
		r.Advance(0, quorum.ChangeDone)
		testbed.Rollout{Bed: b, Old: r.New, New: r.Old}.Advance(0, quorum.ChangeDone)

		holder := testbed.Must(t, b.LockerFor(r.Old), "k", quorum.Wait(time.Second))
		r.Advance(0, quorum.ChangeJoined)
		first.Heal(all...)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

// A delayed request of an abandon restores the old set after the retry has raised the new stores and
// copied the values. Half of the new stores are then unreachable for the whole second wait.
func TestRetryCopiesAgainIfTheNewStoresMissTheSecondWait(t *testing.T) {
	testbed.InBubble(t, 7, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{3, 4, 5, 6}}}
		b.UseOnce(r.Old)
		restore := joinReversibly(r)

		retry := r.Without()
		const commit = 3
		retry.Inject(storetest.On(storetest.Nth(storetest.VerbServe, commit), storetest.Latency(800*time.Millisecond)), 0, 1)
		wait := startChange(retry, quorum.ChangeDone)
		time.Sleep(15400 * time.Millisecond)
		restore(0, 1)
		var secondJoin sync.Once
		retry.Inject(testbed.OnVerb(storetest.VerbServe, storetest.Do(func() { secondJoin.Do(func() { retry.Down(3, 4) }) })), 0, 1)
		old := b.LockerFor(r.Old)
		var last int64
		for range 3 {
			lease := testbed.Must(t, old, "k", quorum.Wait(100*time.Millisecond))
			if err := lease.SetValue(t.Context(), "v"); err != nil {
				t.Fatal(err)
			}
			if last = lease.Token(); lease.Release(t.Context()) != nil {
				t.Fatal("the release failed")
			}
		}
		time.Sleep(20 * time.Second)
		retry.Heal(3, 4)
		wait()

		next := testbed.Must(t, b.LockerFor(r.New), "k")
		if next.Token() <= last {
			t.Errorf("token %d after %d", next.Token(), last)
		}
		if got, err := next.Value(t.Context()); got != "v" {
			t.Errorf("Value = %q, %v, want v", got, err)
		}
	})
}
