package api_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// costlyStore is the store that inMixedBubble makes more expensive than the other two.
const costlyStore = 1

var lockCalls = storetest.Verbs(storetest.VerbAcquire, storetest.VerbExtend, storetest.VerbRelease)

// inMixedBubble is like inBubble for three stores of different costs.
func inMixedBubble(t *testing.T, f func(t *testing.T, b *bed)) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		for i, cost := range []int{0, 2, 1} {
			b.spoil[i].Pretend(func(l *quorum.Limits) { l.Cost = cost })
		}
		b.set = mustCombine(t, quorum.Consensus(), b.spoil[0], b.spoil[1], b.spoil[2])
		b.addLatency()
		f(t, b)
	})
}

// takeTurns lets each Locker acquire the key "k" a number of times, and hold it for a millisecond.
func takeTurns(t *testing.T, times int, lockers ...*quorum.Locker) {
	var all sync.WaitGroup
	for _, l := range lockers {
		all.Go(func() {
			for range times {
				lease, err := l.Acquire(t.Context(), "k")
				if time.Sleep(time.Millisecond); err != nil || lease.Release(t.Context()) != nil {
					t.Errorf("Acquire = %v, or the release failed", err)
				}
			}
		})
	}
	all.Wait()
}

func (b *bed) countLockCalls() (n int) {
	for _, s := range b.spoil {
		n += len(s.Log(lockCalls))
	}
	return n
}

func TestShortLocksDoNotUseTheCostliestStore(t *testing.T) {
	inMixedBubble(t, func(t *testing.T, b *bed) {
		l := b.locker()
		for i := range 30 {
			_ = must(t, l, fmt.Sprint("key", i)).Release(t.Context())
		}
		if calls := b.spoil[costlyStore].Log(lockCalls); len(calls) > 0 {
			t.Errorf("the costliest store received %v", calls)
		}
	})
}

// Load makes a cheap store slower than the idle costly one, which could not carry that load.
func TestBusyStoreIsNotReplacedByACostlierOne(t *testing.T) {
	inMixedBubble(t, func(t *testing.T, b *bed) {
		l := b.locker()
		for i := range 5 {
			_ = must(t, l, fmt.Sprint("warm", i), quorum.AskOrder(quorum.AllAtOnce)).Release(t.Context())
			b.settle()
		}
		b.inject(storetest.Always(storetest.Latency(40*time.Millisecond)), 2)
		cycle := func(prefix string) int {
			for i := range 30 {
				_ = must(t, l, fmt.Sprint(prefix, i)).Release(t.Context())
			}
			return len(b.spoil[costlyStore].Log(lockCalls))
		}
		if adapted, later := cycle("first"), cycle("second"); later != adapted {
			t.Errorf("the costliest store received %d calls for 30 locks", later-adapted)
		}
	})
}

func TestLongHeldLockHasAVoteInTheCostliestStore(t *testing.T) {
	inMixedBubble(t, func(t *testing.T, b *bed) {
		first := must(t, b.locker(), "k")
		b.settle()
		if n := b.storesHolding("k"); n != 3 {
			t.Errorf("%d stores have the vote of a lock that was free", n)
		}
		time.AfterFunc(time.Second, func() { _ = first.Release(t.Context()) })
		must(t, b.locker(), "k")
		b.settle()
		if n := b.storesHolding("k"); n != 3 {
			t.Errorf("%d stores have the vote of a lock that was awaited", n)
		}
	})
}

func TestCostliestStoreTakesOverFromAFailedOne(t *testing.T) {
	faults := map[string]storetest.Fault{"down": storetest.Fail(nil), "hung": storetest.Hang()}
	for name, fault := range faults {
		for _, failed := range []int{0, 2} {
			t.Run(fmt.Sprint("store ", failed, " is ", name), func(t *testing.T) {
				inMixedBubble(t, func(t *testing.T, b *bed) {
					const limit = 250 * time.Millisecond // of virtual time; a quarter of the call timeout
					holder, waiter := must(t, b.locker(), "k"), b.locker()
					var lease *quorum.Lease
					go func() { lease, _ = waiter.Acquire(t.Context(), "k") }() // ends with the test's context
					b.settle()
					b.inject(storetest.Always(fault), failed)
					_ = holder.Release(t.Context())
					time.Sleep(limit)
					if synctest.Wait(); lease == nil {
						t.Error("the waiter has not acquired the lock")
					}
					must(t, b.locker(), "other", quorum.Wait(limit))
				})
			})
		}
	}
}

// The limits are twice the measured costs. They detect a retry by every waiter after each release.
func TestRequestsPerContendedLock(t *testing.T) {
	const contenders, times = 8, 50
	for name, c := range map[string]struct {
		lockers int
		limit   float64
	}{"separate clients": {contenders, 2 * 6}, "goroutines of one client": {1, 2 * 4}} {
		t.Run(name, func(t *testing.T) {
			inMixedBubble(t, func(t *testing.T, b *bed) {
				var lockers []*quorum.Locker
				for i := range contenders {
					if i < c.lockers {
						lockers = append(lockers, b.locker())
					} else {
						lockers = append(lockers, lockers[0])
					}
				}
				takeTurns(t, times, lockers...)
				if got := float64(b.countLockCalls()) / (contenders * times); got > c.limit {
					t.Errorf("%.2f requests per lock, want at most %.1f", got, c.limit)
				}
			})
		})
	}
}
