package waiting_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

const (
	backlog      = 100                     // waiters, which would retry 200 times a second
	maxProbeRate = 30                      // per second and store
	recoveryTime = 1500 * time.Millisecond // the next probe and the longest backoff
)

type waitFunc = func(ctx context.Context, l *quorum.Locker, key string) error

func doNothing(context.Context, *quorum.Lease) error { return nil }

func waitWithDo(ctx context.Context, l *quorum.Locker, key string) error {
	return l.Do(ctx, key, doNothing)
}

// startBacklog starts waiters for different keys, and returns the number of those that have not succeeded yet.
func startBacklog(t *testing.T, l *quorum.Locker, wait waitFunc) *atomic.Int32 {
	var left atomic.Int32
	var all sync.WaitGroup
	t.Cleanup(all.Wait)
	left.Store(backlog)
	for i := range backlog {
		all.Go(func() {
			if wait(t.Context(), l, fmt.Sprint("order:", i)) == nil {
				left.Add(-1)
			}
		})
	}
	return &left
}

func checkProbeRate(t *testing.T, requests func() int) {
	t.Helper()
	time.Sleep(5 * time.Second)
	before := requests()
	time.Sleep(5 * time.Second)
	if rate := (requests() - before) / 5; rate == 0 || rate > maxProbeRate {
		t.Errorf("the failed store receives %d requests a second", rate)
	}
}

func checkRecovery(t *testing.T, left *atomic.Int32, within time.Duration) {
	t.Helper()
	if time.Sleep(within); left.Load() > 0 {
		t.Errorf("%d callers still wait %v after the outage", left.Load(), within)
	}
}

func TestWaitersShareTheirRetriesDuringAnOutage(t *testing.T) {
	for name, wait := range map[string]waitFunc{
		"Do":    waitWithDo,
		"Elect": func(ctx context.Context, l *quorum.Locker, key string) error { return l.Elect(ctx, key, doNothing) },
		"Once":  func(ctx context.Context, l *quorum.Locker, key string) error { return l.Once(ctx, key, "1", doNothing) },
		"AcquireAll": func(ctx context.Context, l *quorum.Locker, key string) error {
			_, err := l.AcquireAll(ctx, []string{key, key + "b"})
			return err
		},
		"Slots": func(ctx context.Context, l *quorum.Locker, key string) error {
			slots, _ := l.Slots(key, 3)
			_, err := slots.Acquire(ctx)
			return err
		},
	} {
		for fault, rule := range map[string]storetest.Fault{"refused": testbed.RefuseConnection, "hung": storetest.Hang()} {
			t.Run(name+"/"+fault, func(t *testing.T) {
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					b.Inject(storetest.Always(rule), 0, 1, 2)
					left := startBacklog(t, b.Locker(), wait)
					if fault == "hung" {
						time.Sleep(15 * time.Second) // the first retries, which are always sent, have to time out
					}
					checkProbeRate(t, func() int { return b.Calls(storetest.VerbAcquire) / 3 })
					b.Heal(0, 1, 2)
					if fault == "hung" {
						time.Sleep(8 * time.Second) // a call in flight has to time out
					}
					checkRecovery(t, left, recoveryTime)
				})
			})
		}
	}
}

func TestWaitersShareTheirRetriesOnAnAsyncStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var healed atomic.Bool
		b := testbed.NewBed(t, 1, quorum.Consensus())
		store := &testbed.AsyncStore{Store: b.Memory[0], Start: func(c *quorum.Call, carry func()) bool {
			if healed.Load() {
				go carry() // exits after the call
			} else {
				c.End(quorum.Grant{}, quorum.Undelivered(testbed.ErrDown))
			}
			return true
		}}
		left := startBacklog(t, b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), store)), waitWithDo)
		checkProbeRate(t, func() int { return int(store.Begun.Load()) })
		healed.Store(true)
		checkRecovery(t, left, recoveryTime)
	})
}

func TestQueuedWaitersShareTheirRetries(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		holder := b.Locker()
		for i := range backlog {
			testbed.Must(t, holder, fmt.Sprint("order:", i))
		}
		left := startBacklog(t, b.Locker(), waitWithDo)
		b.Settle()
		b.Disconnect(0)
		checkProbeRate(t, func() int { return b.Calls(storetest.VerbAcquire) })
		b.Heal(0)
		_ = holder.Close(t.Context())
		checkRecovery(t, left, 5*time.Second)
	})
}

func TestBacklogRecoversDespiteNewCallsAndAFailingKey(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		var others sync.WaitGroup
		t.Cleanup(others.Wait)
		b.Disconnect(0)
		others.Go(func() { _, _ = l.Acquire(t.Context(), "bad", quorum.Backoff(5*time.Millisecond, 5*time.Millisecond)) })
		left := startBacklog(t, l, waitWithDo)
		for i := range 250 {
			others.Go(func() {
				time.Sleep(time.Duration(i) * 20 * time.Millisecond)
				if err := l.Do(t.Context(), fmt.Sprint("new:", i), doNothing, quorum.Wait(5*time.Second)); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(3 * time.Second)
		b.Inject(testbed.OnKey(storetest.VerbAcquire, "bad", testbed.RefuseConnection), 0)
		checkRecovery(t, left, recoveryTime)
		time.Sleep(time.Second) // the last calls arrive
	})
}

func TestManyFailingKeysStarveNoOtherKey(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		b.Disconnect(0)
		startBacklog(t, l, waitWithDo)
		time.AfterFunc(5*time.Second, func() {
			b.Inject(storetest.On(func(c storetest.Call) bool { return c.Request.Key != "good" }, testbed.RefuseConnection), 0)
		})
		testbed.Must(t, l, "good", quorum.Wait(5*time.Minute))
	})
}

// The waiters' keys keep failing, so the store counts as failed and its probes are used up.
func TestBacklogAffectsOnlyRetries(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		b.Inject(storetest.On(func(c storetest.Call) bool { return len(c.Request.Key) > 1 }, storetest.Fail(quorum.Undelivered(testbed.ErrDown))), 0)
		startBacklog(t, l, waitWithDo)
		for range 20 {
			time.Sleep(230 * time.Millisecond)
			start := time.Now()
			lease, err := l.TryAcquire(t.Context(), "k")
			if err = errors.Join(err, lease.Extend(t.Context(), 15*time.Second), lease.Release(t.Context())); err != nil || time.Since(start) > 0 {
				t.Fatalf("%v after %v", err, time.Since(start))
			}
		}
		_, err := l.Acquire(t.Context(), "failing", quorum.Wait(3*time.Second))
		op, _ := errors.AsType[*quorum.OpError](err)
		if !errors.Is(err, quorum.ErrNoQuorum) || op.Votes[0].Outcome != quorum.OutcomeUndelivered || !errors.Is(op.Votes[0].Err, testbed.ErrDown) {
			t.Errorf("Acquire = %v, want the store's failure", err)
		}
		if n := b.Calls(storetest.VerbRelease); n != 20 {
			t.Errorf("%d releases, but a dropped request needs no rollback", n)
		}
	})
}

func TestRequestsToAFailedStoreDoNotGrowWithWaiters(t *testing.T) {
	const waiters, maxRate = 200, 60
	for name, wait := range map[string]func(context.Context, *quorum.Locker, int){
		"writers of different keys": func(ctx context.Context, l *quorum.Locker, i int) { _ = l.Do(ctx, fmt.Sprint(i), doNothing) },
		"writers of one key":        func(ctx context.Context, l *quorum.Locker, _ int) { _ = l.Do(ctx, "k", doNothing) },
		"readers of one key":        func(ctx context.Context, l *quorum.Locker, _ int) { _ = l.Do(ctx, "k", doNothing, quorum.Shared()) },
		"readers with a short backoff": func(ctx context.Context, l *quorum.Locker, _ int) {
			_ = l.Do(ctx, "k", doNothing, quorum.Shared(), quorum.Backoff(10*time.Millisecond, 10*time.Millisecond))
		},
		"Once on one key": func(ctx context.Context, l *quorum.Locker, i int) { _ = l.Once(ctx, "k", fmt.Sprint(i), doNothing) },
	} {
		for fault, rule := range map[string]storetest.Fault{
			"refused": testbed.RefuseConnection, "hung": storetest.Hang(), "unknown": storetest.Fail(testbed.ErrDown),
		} {
			t.Run(name+"/"+fault, func(t *testing.T) {
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					b.Inject(storetest.Always(rule), 0, 1, 2)
					l := b.Locker()
					var all sync.WaitGroup
					t.Cleanup(all.Wait)
					for i := range waiters {
						all.Go(func() { wait(t.Context(), l, i) })
					}
					count := func(v storetest.Verb) int { return len(b.Spoil[0].Log(storetest.Verbs(v))) }
					time.Sleep(20 * time.Second)
					acquires, releases := count(storetest.VerbAcquire), count(storetest.VerbRelease)
					time.Sleep(10 * time.Second)
					acquires, releases = (count(storetest.VerbAcquire)-acquires)/10, (count(storetest.VerbRelease)-releases)/10
					t.Logf("one store receives %d acquisitions and %d releases a second", acquires, releases)
					if acquires+releases > maxRate {
						t.Errorf("want at most %d", maxRate)
					}
				})
			})
		}
	}
}

// The stores respond after more than CallLimit, so an acquisition succeeds only once its timeout has grown.
func TestBacklogAcquiresOnSlowStores(t *testing.T) {
	for _, latency := range []time.Duration{700 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second} {
		t.Run(latency.String(), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.Inject(testbed.RoundTripOf(latency), 0, 1, 2)
				l := b.Locker()
				var all sync.WaitGroup
				var acquired atomic.Int32
				t.Cleanup(all.Wait)
				start := time.Now()
				for i := range 200 {
					all.Go(func() {
						_ = l.Do(t.Context(), fmt.Sprint(i), func(context.Context, *quorum.Lease) error { acquired.Add(1); return nil })
					})
				}
				for acquired.Load() < 200 && time.Since(start) < 3*time.Minute {
					time.Sleep(time.Second)
				}
				t.Logf("%d of 200 callers acquired within %v", acquired.Load(), time.Since(start))
				if time.Since(start) > 30*time.Second {
					t.Error("want all within 30 s")
				}
			})
		})
	}
}

// As with a cluster that has lost one shard, the store fails only for some keys.
func TestFailingKeysDoNotUseUpAWaitersTime(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		var all sync.WaitGroup
		t.Cleanup(all.Wait)
		shardDown := storetest.On(func(c storetest.Call) bool { return c.Request.Key != "good" }, testbed.RefuseConnection)
		for i := range 200 {
			all.Go(func() { time.Sleep(time.Second); _ = l.Do(t.Context(), fmt.Sprint(i), doNothing) })
		}
		failures := 0
		for range 20 {
			b.Disconnect(0)
			time.Sleep(2 * time.Second)
			time.AfterFunc(10*time.Millisecond, func() { b.Inject(shardDown, 0) })
			if l.Do(t.Context(), "good", doNothing, quorum.Wait(5*time.Second)) != nil {
				failures++
			}
		}
		if failures > 0 {
			t.Errorf("%d of 20 calls failed after 5 s, although their key was available after 10 ms", failures)
		}
	})
}

// The waiters have lengthened their timeouts, and keep them because no further call times out.
func TestWaitersShareTheirRetriesAfterAHungStoreGoesDown(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		b.Inject(storetest.Always(storetest.Hang()), 0)
		startBacklog(t, b.Locker(), waitWithDo)
		time.Sleep(1500 * time.Millisecond)
		b.Disconnect(0)
		time.Sleep(5 * time.Second)
		checkProbeRate(t, func() int { return b.Calls(storetest.VerbAcquire) })
	})
}

// The stores grant every vote, but their responses are lost, and releases do not arrive.
func TestDroppedRollbacksLeaveNoVotes(t *testing.T) {
	for name, giveUp := range map[string]bool{"the waiters continue": false, "the waiters give up": true} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				for _, link := range b.Spoil {
					link.Set(
						storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.DropReply(testbed.ErrDown)),
						storetest.On(storetest.Verbs(storetest.VerbRelease), testbed.RefuseConnection),
					)
				}
				waiting, cancel := context.WithCancel(t.Context())
				defer cancel()
				left := startBacklog(t, b.Locker(), func(_ context.Context, l *quorum.Locker, key string) error { return waitWithDo(waiting, l, key) })
				time.Sleep(8 * time.Second)
				if giveUp {
					cancel()
					synctest.Wait()
					left.Store(0)
				}
				b.Heal(0, 1, 2)
				checkRecovery(t, left, recoveryTime)
				for i := range 3 * backlog {
					if key := fmt.Sprint("order:", i/3); len(b.Holders(i%3, key)) > 0 {
						t.Fatalf("store %d still has a vote for %s", i%3, key)
					}
				}
			})
		})
	}
}
