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
	"github.com/quorumlock/quorum/storetest"
)

// roundTrip delays requests and responses by half of d each.
func roundTrip(d time.Duration) storetest.Rule {
	return storetest.Always(storetest.Latency(d/2), storetest.LateReply(d/2))
}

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
					setRules(network, roundTrip(c.roundTrip))
					for range 5 {
						_ = locks.Do(t.Context(), "warm", func(context.Context, *quorum.Lease) error { return nil })
					}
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
				setRules(network, roundTrip(10*time.Millisecond))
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
		setRules(network, roundTrip(2*time.Millisecond))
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
