package recovery_test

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

func setRules(network []*storetest.Spoiled, rules ...storetest.Rule) {
	for _, link := range network {
		link.Set(rules...)
	}
}

// No request fails or times out. The caller only gives up one call.
func TestFreeLockAfterACanceledCallOnSlowStores(t *testing.T) {
	for _, stores := range []int{1, 3} {
		for _, c := range []struct{ roundTrip, limit time.Duration }{{410 * time.Millisecond, 0}, {950 * time.Millisecond, 0}, {85 * time.Millisecond, 200 * time.Millisecond}} {
			t.Run(fmt.Sprint(stores, c), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var blamed atomic.Int64
					locks, network := storetest.NewProcess(t, storetest.Servers(stores), quorum.CallLimit(c.limit), quorum.Observe(func(e quorum.Event) {
						if e.Kind == quorum.EventStoreFailed {
							blamed.Add(1)
						}
					}))
					setRules(network, testbed.RoundTripOf(c.roundTrip))
					testbed.WarmUp(t, locks, "warm")
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
					defer cancel()
					_, _ = locks.TryAcquire(ctx, "k")
					_, err := locks.TryAcquire(t.Context(), "k")
					time.Sleep(2 * time.Second)
					if err != nil || blamed.Load() > 0 {
						t.Errorf("%d stores were reported as failed, and TryAcquire = %v", blamed.Load(), err)
					}
				})
			})
		}
	}
}

// The store hangs for a while, and then works. Another process holds the lock throughout.
func TestHeldLockIsNoOutageAfterAHang(t *testing.T) {
	for _, stores := range []int{1, 3} {
		t.Run(fmt.Sprint(stores), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers := storetest.Servers(stores)
				holder, _ := storetest.NewProcess(t, servers)
				locks, network := storetest.NewProcess(t, servers)
				if _, err := holder.Acquire(t.Context(), "k"); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				setRules(network, storetest.Always(storetest.Hang()))
				var all sync.WaitGroup
				for range 500 {
					all.Go(func() { _, _ = locks.TryAcquire(t.Context(), "k") })
					time.Sleep(20 * time.Millisecond)
				}
				all.Wait()
				setRules(network, testbed.RoundTripOf(10*time.Millisecond))
				back, wrong, last := time.Now(), 0, time.Duration(0)
				for time.Since(back) < 10*time.Second {
					began := time.Now()
					if _, err := locks.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
						wrong, last = wrong+1, began.Sub(back)
					}
					time.Sleep(100 * time.Millisecond)
				}
				if wrong > 0 {
					t.Errorf("%d calls reported an outage; the last began %v after its end", wrong, last)
				}
			})
		})
	}
}

// A resumed lease's release has failed once. All stores then respond normally.
func TestStoresThatRespondAreNotReportedAsFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := storetest.Servers(3)
		for i, s := range servers {
			remote := storetest.Spoil(s)
			remote.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachCluster })
			servers[i] = remote
		}
		first, _ := storetest.NewProcess(t, servers)
		locks, network := storetest.NewProcess(t, servers)
		lease, err := first.Acquire(t.Context(), "k", quorum.TTL(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		data, err := lease.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if lease, err = locks.Resume(t.Context(), data, quorum.TTL(time.Minute)); err != nil {
			t.Fatal(err)
		}
		setRules(network, storetest.Always(storetest.Fail(quorum.Undelivered(storetest.ErrSpoiled))))
		_ = lease.Release(t.Context())
		time.Sleep(10 * time.Second)
		setRules(network, testbed.RoundTripOf(2*time.Millisecond))
		for range 20 {
			_ = locks.Do(t.Context(), "other", func(context.Context, *quorum.Lease) error { return nil })
			time.Sleep(500 * time.Millisecond)
		}
		var blamed atomic.Int64
		locks.Observe(func(e quorum.Event) {
			if e.Kind == quorum.EventStoreFailed {
				blamed.Add(1)
			}
		})
		if _, err := locks.Acquire(t.Context(), "k", quorum.Wait(2*time.Minute)); err != nil || blamed.Load() > 0 {
			t.Errorf("%d reports of a failed store, and Acquire = %v", blamed.Load(), err)
		}
	})
}

// No request fails, and Wait is longer than a round trip. Another process holds the lock throughout.
func TestRepeatedShortWaitsReportAHeldLock(t *testing.T) {
	for _, stores := range []int{1, 3} {
		for _, roundTrip := range []time.Duration{40 * time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond} {
			for _, wait := range []time.Duration{roundTrip * 6 / 5, roundTrip * 3 / 2, roundTrip * 5 / 2} {
				t.Run(fmt.Sprint(stores, roundTrip, wait), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						servers := storetest.Servers(stores)
						holder, _ := storetest.NewProcess(t, servers)
						locks, network := storetest.NewProcess(t, servers)
						testbed.Must(t, holder, "k")
						setRules(network, testbed.RoundTripOf(roundTrip))
						testbed.WarmUp(t, locks, "warm")
						ctx, cancel := context.WithTimeout(t.Context(), roundTrip/10)
						defer cancel()
						_, _ = locks.TryAcquire(ctx, "k")
						var outages []error
						for range 20 {
							if _, err := locks.Acquire(t.Context(), "k", quorum.Wait(wait)); errors.Is(err, quorum.ErrNoQuorum) {
								outages = append(outages, err)
							}
						}
						if len(outages) > 0 {
							t.Errorf("%d of 20 calls reported an outage: %v", len(outages), outages[0])
						}
					})
				})
			}
		}
	}
}

// The store hangs for a while, and then works. Another process holds the lock throughout.
func TestConcurrentCallsShareTheRepeatedReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const failed, callers = 200, 100
		servers := storetest.Servers(1)
		holder, _ := storetest.NewProcess(t, servers)
		locks, network := storetest.NewProcess(t, servers)
		testbed.Must(t, holder, "k")
		setRules(network, storetest.Always(storetest.Hang()))
		var all sync.WaitGroup
		for range failed {
			all.Go(func() { _, _ = locks.TryAcquire(t.Context(), "k") })
		}
		all.Wait()
		time.Sleep(6 * time.Second)
		releases := func() int { return len(network[0].Log(storetest.Verbs(storetest.VerbRelease))) }
		before := releases()
		setRules(network, testbed.RoundTripOf(10*time.Millisecond))
		for range callers {
			all.Go(func() { _, _ = locks.TryAcquire(t.Context(), "k") })
		}
		all.Wait()
		time.Sleep(2 * time.Second)
		if sent := releases() - before; sent > 3*(failed+callers) {
			t.Errorf("%d calls sent %d releases for %d failed rollbacks", callers, sent, failed)
		}
	})
}

// The first request joins the store's queue. Its repetition is not delivered, and the caller gives up.
func TestUndeliveredRepetitionLeavesNoQueueEntry(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		locks, other := b.Locker(), b.Locker()
		first := b.Take(locks, "k")
		var acquires atomic.Int64
		b.Spoil[0].Set(testbed.OnVerb(storetest.VerbRelease, storetest.LateReply(100*time.Millisecond)))
		go first.Release(t.Context())
		time.Sleep(time.Millisecond)
		b.Take(other, "k")
		b.Spoil[0].Set(storetest.On(func(c storetest.Call) bool {
			return c.Verb == storetest.VerbAcquire && acquires.Add(1) == 2
		}, testbed.RefuseConnection))
		_, err := locks.Acquire(t.Context(), "k", quorum.Wait(200*time.Millisecond), quorum.FailOnOutage())
		time.Sleep(500 * time.Millisecond)
		state, inspectErr := b.Memory[0].Inspect(t.Context(), b.Request("k"))
		if inspectErr != nil || state.Waiting != 0 {
			t.Errorf("the store has %d waiters (%v) after Acquire = %v", state.Waiting, inspectErr, err)
		}
	})
}

// The rollback of the first attempt fails once and is then acknowledged. A later attempt wins, and the lease is marshaled.
func TestAcknowledgedRollbackIsNotReportedAsFailed(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		for _, s := range b.Spoil {
			s.Pretend(func(l *quorum.Limits) { l.Reach, l.Queues, l.Lingers = quorum.ReachCluster, false, false })
		}
		locks := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), b.Members()...), quorum.Backoff(time.Second, time.Second))
		order := b.QueryOrder("k")
		b.Spoil[order[0]].Set(storetest.On(storetest.Nth(storetest.VerbRelease, 1), storetest.Fail(nil)))
		for _, i := range order[1:] {
			b.Spoil[i].Set(storetest.On(storetest.Nth(storetest.VerbAcquire, 1), storetest.Latency(time.Millisecond), testbed.RefuseConnection))
		}
		lease := b.Take(locks, "k")
		b.Settle()
		if calls := b.Spoil[order[0]].Log(storetest.Verbs(storetest.VerbRelease)); len(calls) != 2 || calls[1].Err != nil {
			t.Skipf("the random backoff ended before the rollback was repeated: %v", calls)
		}
		testbed.MustMarshal(t, lease)
		b.Settle()
		for _, e := range b.EventsOf(quorum.EventReleaseFail) {
			t.Errorf("store %s was reported for a failed release, with the error %v", e.Store, e.Err)
		}
	})
}

// The client's configuration is wrong, and two stores are in quarantine. The caller cancels while the configurations are read.
func TestCancellationDuringAMismatchCheckMatchesTheContext(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		first := b.Locker()
		b.AcquireAbove(first, "k", 0)
		_ = first.Close(t.Context())
		b.Restart(false, 1, 2)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		locks := b.Locker(quorum.MaxTTL(2 * time.Minute))
		b.FaultAll(storetest.VerbServes, storetest.Latency(100*time.Millisecond))
		time.AfterFunc(50*time.Millisecond, cancel)
		if _, err := locks.TryAcquire(ctx, "k"); ctx.Err() == nil || !errors.Is(err, context.Canceled) {
			t.Errorf("the context has the error %v, and TryAcquire = %v", ctx.Err(), err)
		}
	})
}
