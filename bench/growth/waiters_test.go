//go:build linux

package growth

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/recipes/partition"
)

var (
	fleetSizes = sizes{"redis": {10, 100, 1000}, "postgres": {10, 100}, "etcd": {10, 100}}
	longTTL    = quorum.TTL(time.Minute) // keeps renewals out of most measurements
)

// settleTime lets new leases start their watches, and new waiters reach their steady state.
const settleTime = 3 * time.Second

// The size is the number of processes that take turns with one lock.
func BenchmarkWaiters(b *testing.B) {
	grow(b, 1, fleetSizes, func(f *fleet, n int) {
		all := f.processes(n + 1)
		gate := f.acquire(all[n], "k")
		var done atomic.Int64
		f.start(all[:n], func(l *quorum.Locker) {
			for f.Context().Err() == nil {
				_ = l.Do(f.Context(), "k", func(context.Context, *quorum.Lease) error {
					done.Add(1)
					time.Sleep(time.Millisecond)
					return nil
				})
			}
		})
		f.awaitWaiters(all[n], "k", n)
		f.check(gate.Release(f.Context()))
		handOver := func() int {
			from := done.Load()
			acceptance.Poll(f, 5*time.Minute, "the handovers", func() bool { return done.Load()-from >= int64(max(n, 300)) })
			return int(done.Load() - from)
		}
		handOver()
		f.measure("handover", handOver)
	})
}

// The size is the number of readers that hold a lock while another comes and goes.
func BenchmarkReaders(b *testing.B) {
	grow(b, 1, fleetSizes, func(f *fleet, n int) {
		all := f.processes(2, longTTL)
		for range n {
			f.acquire(all[0], "k", quorum.Shared())
		}
		time.Sleep(settleTime)
		f.measure("reader", func() int {
			for range 100 {
				f.check(f.acquire(all[1], "k", quorum.Shared()).Release(f.Context()))
			}
			return 100
		})
	})
}

// semaphore returns a semaphore with n slots, of which l acquires some.
func (f *fleet) semaphore(l *quorum.Locker, n, acquire int) (s *quorum.Slots, held []*quorum.Slot) {
	s, err := l.Slots("k", n)
	f.check(err)
	for range acquire {
		slot, err := s.Acquire(f.Context(), quorum.Wait(time.Minute))
		f.check(err)
		held = append(held, slot)
	}
	return s, held
}

// The size is the number of slots, half of which are held while another is acquired and released.
func BenchmarkFreeSlot(b *testing.B) {
	grow(b, 1, fleetSizes, func(f *fleet, n int) {
		all := f.processes(2, longTTL)
		f.semaphore(all[0], n, n/2)
		s, _ := f.semaphore(all[1], n, 0)
		time.Sleep(settleTime)
		f.measure("slot", func() int {
			for range 100 {
				slot, err := s.Acquire(f.Context(), quorum.Wait(time.Minute))
				f.check(err)
				f.check(slot.Release(f.Context()))
			}
			return 100
		})
	})
}

// The size is the number of slots, all of which are held while five processes wait.
func BenchmarkFullSemaphore(b *testing.B) {
	grow(b, 1, fleetSizes, func(f *fleet, n int) {
		const waiters, handovers = 5, 20
		all := f.processes(1+waiters, longTTL)
		_, held := f.semaphore(all[waiters], n, n)
		won := make(chan *quorum.Slot, n+handovers)
		f.start(all[:waiters], func(l *quorum.Locker) {
			for s, err := l.Slots("k", n); err == nil && f.Context().Err() == nil; {
				if slot, err := s.Acquire(f.Context()); err == nil {
					won <- slot
				}
			}
		})
		time.Sleep(settleTime)
		f.measure("handover", func() int {
			for range handovers {
				f.check(held[0].Release(f.Context()))
				acceptance.Await(f, "a waiter to take the slot", func() bool { return len(won) > 0 })
				held = append(held[1:], <-won)
				time.Sleep(50 * time.Millisecond)
			}
			return handovers
		})
	})
}

// The size is the number of idle members of a group, with two partitions each.
func BenchmarkMembers(b *testing.B) {
	grow(b, 1, sizes{"redis": {20, 100, 200}, "postgres": {20, 100}, "etcd": {20, 100}}, func(f *fleet, n int) {
		var owned, started atomic.Int64
		f.start(f.processes(n), func(l *quorum.Locker) {
			_ = partition.Run(f.Context(), l, "g", names("p", 2*n), func(ctx context.Context, _ string, _ *quorum.Lease) error {
				started.Add(1)
				owned.Add(1)
				defer owned.Add(-1)
				<-ctx.Done()
				return nil
			})
		})
		acceptance.Poll(f, 2*time.Minute, "the group to become idle", func() bool {
			before := started.Load()
			time.Sleep(8 * time.Second)
			return owned.Load() == int64(2*n) && started.Load() == before
		})
		f.measure("s", func() int {
			time.Sleep(15 * time.Second)
			return 15
		})
	})
}
