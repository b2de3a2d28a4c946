package kvstore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// The first waiters of a backlog are about to give up, so most turns at the turnstile are wasted.
//
//suite:test heavy
func TestWaitsInABacklogDoNotExpireWhileMostSlotsAreFree(t *testing.T) {
	const roundTrip, backlog, interval, arrivals, wait = 6 * ms, 60, 16 * ms, 400, 2 * time.Second
	for name, acquire := range map[string]func(context.Context, *quorum.Locker) (*quorum.Slot, error){
		"Wait": func(ctx context.Context, l *quorum.Locker) (*quorum.Slot, error) {
			return acquireSlot(ctx, l, 16, quorum.Wait(wait))
		},
		"a deadline": func(ctx context.Context, l *quorum.Locker) (*quorum.Slot, error) {
			ctx, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			return acquireSlot(ctx, l, 16)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := initialized(t)
			var all [2]*quorum.Locker
			for i := range all {
				all[i], _ = sqlClient(t, server, roundTrip+time.Duration(i)*roundTrip/20)
			}
			var expired atomic.Int32
			together(t, backlog+arrivals, func(i int) error {
				time.Sleep(time.Duration(max(i-backlog, 0))*interval + rand.N(interval))
				slot, err := acquire(t.Context(), all[rand.N(len(all))])
				if errors.Is(err, quorum.ErrHeld) {
					expired.Add(1)
					return nil
				} else if err != nil {
					return err
				}
				time.Sleep(50 * ms)
				return slot.Release(t.Context())
			})
			t.Logf("%s: %d of %d waits expired", name, expired.Load(), backlog+arrivals)
			if expired.Load() > arrivals/4 {
				t.Errorf("%s: too many waits expired, although most slots are free", name)
			}
		})
	}
}

// countLink can delay the writes of the count lock or let them lose, and can hang all writes.
type countLink struct {
	losing
	delay atomic.Int64 // of the next write of the count lock
	hung  atomic.Bool
}

func (d *countLink) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if d.hung.Load() {
		<-ctx.Done()
		return "", ctx.Err()
	}
	if key != kvstore.LockKey("k#slots") {
		return d.Driver.Put(ctx, key, value, expect)
	}
	time.Sleep(time.Duration(d.delay.Swap(0)))
	return d.losing.Put(ctx, key, value, expect)
}

// stalledQueue returns a congested semaphore of 16 slots with short holds, and its links to three servers.
// Another client keeps the turnstile. It also holds all slots, and releases the given number after two seconds.
func stalledQueue(t *testing.T, released int) (*quorum.Slots, []*countLink) {
	var servers, remote []kvstore.Driver
	var links []*countLink
	for range 3 {
		server := memkv.New(time.Now)
		link := &countLink{losing: losing{Driver: server}}
		servers, links, remote = append(servers, server), append(links, link), append(remote, newPool(link, 10*ms, 10*ms, 0))
	}
	other := locker(t, servers...)
	check(t, other.Init(t.Context()))
	slots, err := locker(t, remote...).Slots("k", 16)
	check(t, err)
	slot, err := slots.Acquire(t.Context())
	check(t, err)
	time.Sleep(2 * ms)
	for _, link := range links {
		link.losses.Store(2)
	}
	check(t, slot.Release(t.Context()))
	time.Sleep(200 * ms)

	_, err = other.TryAcquire(t.Context(), "k#queue#slots")
	check(t, err)
	for i := range 16 {
		lease, err := other.TryAcquire(t.Context(), fmt.Sprint("k#", i+1))
		check(t, err)
		if i < released {
			time.AfterFunc(2*time.Second, func() { _ = lease.Release(t.Context()) })
		}
	}
	return slots, links
}

// Otherwise callers with short waits would take every slot that is released, and starve the queue.
func TestLastTryLeavesScarceSlotsToTheQueue(t *testing.T) {
	const calls = 30
	granted := 0
	for range calls {
		synctest.Test(t, func(t *testing.T) {
			slots, _ := stalledQueue(t, 1)
			if _, err := slots.Acquire(t.Context(), quorum.Wait(3*time.Second)); err == nil {
				granted++
			} else if !errors.Is(err, quorum.ErrHeld) {
				t.Error(err)
			}
		})
	}
	if granted > calls/3 {
		t.Errorf("%d of %d calls took the only free slot", granted, calls)
	}
}

func TestLastTryIsNotPrematureAfterASlowWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, links := stalledQueue(t, 16)
		for _, link := range links {
			link.delay.Store(int64(300 * ms))
		}
		_, err := slots.Acquire(t.Context(), quorum.Wait(3*time.Second))
		check(t, err)
	})
}

func TestLastTryDoesNotWaitForAHungStore(t *testing.T) {
	for hung := range 3 {
		synctest.Test(t, func(t *testing.T) {
			slots, links := stalledQueue(t, 16)
			time.AfterFunc(2600*ms, func() { links[hung].hung.Store(true) })
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := slots.Acquire(ctx)
			check(t, err)
			if ctx.Err() != nil {
				t.Errorf("store %d hangs: the call returned its slot after the deadline", hung)
			}
		})
	}
}

// The call is parked behind others of its Locker until shortly before its deadline. The slots are then free.
// Only about one call in six would expire if the parked time did not count, so the test needs many.
func TestParkedCallHasTimeForItsLastTry(t *testing.T) {
	const n, roundTrip, wait, calls = 4, 10 * ms, 3 * time.Second, 48
	expired := 0
	for i := range calls {
		synctest.Test(t, func(t *testing.T) {
			server := initialized(t)
			link := &countLink{losing: losing{Driver: server}}
			l, _ := sqlClient(t, link, roundTrip)
			other := process(t, server, kvstore.Config{})
			first, err := acquireSlot(t.Context(), l, n)
			check(t, err)
			_, err = other.TryAcquire(t.Context(), "k#queue#slots")
			check(t, err)
			for slot := 1; slot <= n; slot++ {
				if lease, err := other.TryAcquire(t.Context(), fmt.Sprint("k#", slot)); err == nil {
					time.AfterFunc(500*ms, func() { _ = lease.Release(t.Context()) })
				}
			}
			ahead, cancel := context.WithCancel(t.Context())
			defer cancel()
			for range n + 1 {
				go acquireSlot(t.Context(), other, n) // exits when the test ends
			}
			time.Sleep(ms)
			for range n + 1 {
				go acquireSlot(ahead, l, n) // exits when it is canceled
			}
			time.Sleep(2 * ms)
			link.losses.Store(2)
			check(t, first.Release(t.Context()))
			time.Sleep(600 * ms)
			time.AfterFunc(wait-8*roundTrip-time.Duration(i)*ms/2, cancel)
			if _, err := acquireSlot(t.Context(), l, n, quorum.Wait(wait)); err != nil {
				expired++
			}
		})
	}
	t.Logf("%d of %d waits expired", expired, calls)
	if expired > 0 {
		t.Error("the deadline cut off the last try")
	}
}
