//go:build linux

package growth

import (
	"context"
	"crypto/rand"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

// The size is the number of locks that one process holds. Each watch takes a goroutine per store, so
// the benchmark uses three servers.
func BenchmarkHeldLocks(b *testing.B) {
	grow(b, 3, sizes{"redis": {1000, 10_000}, "postgres": {1000, 10_000}, "etcd": {1000}}, func(f *fleet, n int) {
		const ttl = 30 * time.Second
		l := f.processes(1, quorum.TTL(ttl))[0]
		memory, goroutines := liveMemory(), runtime.NumGoroutine()
		var leases []*quorum.Lease
		for _, key := range names("k", n) {
			leases = append(leases, f.acquire(l, key))
		}
		time.Sleep(settleTime)
		f.measure("renewal", func() int {
			time.Sleep(ttl / 3)
			return n * len(f.dsns)
		})
		f.ReportMetric((liveMemory()-memory)/float64(n), "memory-bytes/lock")
		f.ReportMetric(float64(runtime.NumGoroutine()-goroutines)/float64(n), "goroutines/lock")
		for _, lease := range leases {
			f.check(lease.Err())
		}
	})
}

func liveMemory() float64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc + stats.StackInuse)
}

// addUnrelated stores n keys of an application in each Redis server.
func (f *fleet) addUnrelated(n int) {
	for keys := range slices.Chunk(names("app:", n), 1000) {
		var pairs []any
		for _, key := range keys {
			pairs = append(pairs, key, "")
		}
		for _, client := range f.redis {
			f.check(client.MSet(f.Context(), pairs...).Err())
		}
	}
}

// The size is the number of an application's keys on the server.
func BenchmarkUnrelatedKeys(b *testing.B) {
	grow(b, 1, sizes{"redis": {1000, 1_000_000}}, func(f *fleet, n int) {
		l := f.processes(1)[0]
		f.addUnrelated(n)
		f.measure("lock", func() int {
			for _, key := range names("k", 100) {
				f.check(f.acquire(l, key).Release(f.Context()))
			}
			return 100
		})
		f.measure("list", func() int {
			_, err := l.List(f.Context(), 0)
			f.check(err)
			return 1
		})
	})
}

// shortQuarantine leaves time for claims on the scans, as the default MaxTTL does.
const shortQuarantine = 20 * time.Second

// measureRecovery restarts one Redis server without its data, while each client takes a free lock once a
// second. It measures until the server has all values again and no scan is running.
//
// For a short time every five minutes, the clock is past the servers' token step, and a recovery needs no scan.
// Repeat a run that reports none.
func (f *fleet) measureRecovery(clients, unrelated, values int) {
	all := f.processes(clients, quorum.MaxTTL(shortQuarantine), quorum.TTL(shortQuarantine))
	f.addUnrelated(unrelated)
	for _, key := range names("v", values) {
		f.check(all[0].Do(f.Context(), key, func(ctx context.Context, lease *quorum.Lease) error { return lease.SetValue(ctx, "done") }))
	}
	var failed atomic.Int64
	f.start(all, func(l *quorum.Locker) {
		for ; f.Context().Err() == nil; time.Sleep(time.Second) {
			if l.Do(f.Context(), rand.Text(), func(context.Context, *quorum.Lease) error { return nil }, quorum.Wait(0)) != nil {
				failed.Add(1)
			}
		}
	})
	f.nodes[0].RestartEmpty()
	f.measure("recovery", func() int {
		acceptance.Poll(f, 3*time.Minute, "the server to recover", func() bool {
			before := f.countServers()["scans"]
			time.Sleep(250 * time.Millisecond)
			return f.countServers()["scans"] == before && f.redis[0].HExists(f.Context(), "{quorum}:values", "").Val()
		})
		return 1
	})
	f.ReportMetric(float64(failed.Load()), "failed-locks")
}

// The size is the number of clients, on servers with 100,000 keys of an application.
func BenchmarkRecoveryAmongUnrelatedKeys(b *testing.B) {
	grow(b, 3, sizes{"redis": {1, 10}}, func(f *fleet, n int) { f.measureRecovery(n, 100_000, 0) })
}

// The size is the number of clients, on servers with 2,000 lock values.
func BenchmarkRecoveryOfValues(b *testing.B) {
	grow(b, 3, sizes{"redis": {1, 10, 50}}, func(f *fleet, n int) { f.measureRecovery(n, 0, 2000) })
}
