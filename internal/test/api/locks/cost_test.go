package locks_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// costlyStore is the store that inMixedBubble makes more expensive than the other two.
const costlyStore = 1

// inMixedBubble is like testbed.InBubble for three stores of different costs.
func inMixedBubble(t *testing.T, f func(t *testing.T, b *testbed.Bed)) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		for i, cost := range []int{0, 2, 1} {
			b.Spoil[i].Pretend(func(l *quorum.Limits) { l.Cost = cost })
		}
		b.Set = testbed.MustCombine(t, quorum.Consensus(), b.Spoil[0], b.Spoil[1], b.Spoil[2])
		b.AddLatency()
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

func countLockCalls(b *testbed.Bed) (n int) {
	for _, s := range b.Spoil {
		n += len(s.Log(testbed.LockCalls))
	}
	return n
}

func TestShortLocksDoNotUseTheCostliestStore(t *testing.T) {
	inMixedBubble(t, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		for i := range 30 {
			_ = testbed.Must(t, l, fmt.Sprint("key", i)).Release(t.Context())
		}
		if calls := b.Spoil[costlyStore].Log(testbed.LockCalls); len(calls) > 0 {
			t.Errorf("the costliest store received %v", calls)
		}
	})
}

// Load makes a cheap store slower than the idle costly one, which could not carry that load.
func TestBusyStoreIsNotReplacedByACostlierOne(t *testing.T) {
	inMixedBubble(t, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		for i := range 5 {
			_ = testbed.Must(t, l, fmt.Sprint("warm", i), quorum.AskOrder(quorum.AllAtOnce)).Release(t.Context())
			b.Settle()
		}
		b.Inject(storetest.Always(storetest.Latency(40*time.Millisecond)), 2)
		cycle := func(prefix string) int {
			for i := range 30 {
				_ = testbed.Must(t, l, fmt.Sprint(prefix, i)).Release(t.Context())
			}
			return len(b.Spoil[costlyStore].Log(testbed.LockCalls))
		}
		if adapted, later := cycle("first"), cycle("second"); later != adapted {
			t.Errorf("the costliest store received %d calls for 30 locks", later-adapted)
		}
	})
}

func TestLongHeldLockHasAVoteInTheCostliestStore(t *testing.T) {
	inMixedBubble(t, func(t *testing.T, b *testbed.Bed) {
		first := testbed.Must(t, b.Locker(), "k")
		b.Settle()
		if n := b.StoresHolding("k"); n != 3 {
			t.Errorf("%d stores have the vote of a lock that was free", n)
		}
		time.AfterFunc(time.Second, func() { _ = first.Release(t.Context()) })
		testbed.Must(t, b.Locker(), "k")
		b.Settle()
		if n := b.StoresHolding("k"); n != 3 {
			t.Errorf("%d stores have the vote of a lock that was awaited", n)
		}
	})
}

func TestCostliestStoreTakesOverFromAFailedOne(t *testing.T) {
	faults := map[string]storetest.Fault{"down": storetest.Fail(nil), "hung": storetest.Hang()}
	for name, fault := range faults {
		for _, failed := range []int{0, 2} {
			t.Run(fmt.Sprint("store ", failed, " is ", name), func(t *testing.T) {
				inMixedBubble(t, func(t *testing.T, b *testbed.Bed) {
					const limit = 250 * time.Millisecond // of virtual time; a quarter of the call timeout
					holder, waiter := testbed.Must(t, b.Locker(), "k"), b.Locker()
					var lease *quorum.Lease
					go func() { lease, _ = waiter.Acquire(t.Context(), "k") }() // ends with the test's context
					b.Settle()
					b.Inject(storetest.Always(fault), failed)
					_ = holder.Release(t.Context())
					time.Sleep(limit)
					if synctest.Wait(); lease == nil {
						t.Error("the waiter has not acquired the lock")
					}
					testbed.Must(t, b.Locker(), "other", quorum.Wait(limit))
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
			inMixedBubble(t, func(t *testing.T, b *testbed.Bed) {
				var lockers []*quorum.Locker
				for i := range contenders {
					if i < c.lockers {
						lockers = append(lockers, b.Locker())
					} else {
						lockers = append(lockers, lockers[0])
					}
				}
				takeTurns(t, times, lockers...)
				if got := float64(countLockCalls(b)) / (contenders * times); got > c.limit {
					t.Errorf("%.2f requests per lock, want at most %.1f", got, c.limit)
				}
			})
		})
	}
}
