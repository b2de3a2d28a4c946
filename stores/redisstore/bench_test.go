//go:build unix

package redisstore_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// BenchmarkPair is an acquire and a release of a name that was used before.
// "usec/pair" is the server's time for the two scripts.
func BenchmarkPair(b *testing.B) {
	c := client(b, testserver.Redis(b).Addr)
	s := store(b, c)
	r := request("bench", owner())
	r.TTL, r.MaxTTL = 15*time.Second, time.Minute
	declareNewFor(b, s, r)
	pair := func() {
		r.Owner.Attempt++
		mustAcquire(b, s, r)
		mustRelease(b, s, r)
	}
	pair()
	if err := c.ConfigResetStat(b.Context()).Err(); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		pair()
	}
	b.StopTimer()
	info, err := c.InfoMap(b.Context(), "commandstats").Result()
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(2*evalMicros(b, info), "usec/pair")
}

// BenchmarkTurn measures one of 16 waiters: it queues, is notified of its turn, acquires and releases.
func BenchmarkTurn(b *testing.B) {
	c := client(b, testserver.Redis(b).Addr)
	s := store(b, c)
	var line []quorum.Request
	for i := range 16 {
		line = append(line, queueRequest("bench", owner(), int64(i+1)))
	}
	ticket := int64(len(line))
	declareNewFor(b, s, line[0])
	mustAcquire(b, s, line[0])
	turn := func() {
		holder := &line[0]
		mustRelease(b, s, *holder)
		holder.Owner.Attempt++
		ticket++
		holder.Wait, holder.Ticket = quorum.WaitQueue, ticket
		line = append(line[1:], *holder)
		line[0].Wait = quorum.WaitTake
		mustAcquire(b, s, line[0])
		if _, err := s.Acquire(b.Context(), line[len(line)-1]); quorum.OutcomeOf(err) != quorum.OutcomeContended {
			b.Fatal(err)
		}
	}
	for i := range line[1:] {
		line[i+1].Wait = quorum.WaitQueue
		if _, err := s.Acquire(b.Context(), line[i+1]); quorum.OutcomeOf(err) != quorum.OutcomeContended {
			b.Fatal(err)
		}
	}
	if err := c.ConfigResetStat(b.Context()).Err(); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		turn()
	}
	b.StopTimer()
	info, err := c.InfoMap(b.Context(), "commandstats").Result()
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(3*evalMicros(b, info), "usec/turn")
}

// BenchmarkRejection measures an attempt to acquire a held lock.
func BenchmarkRejection(b *testing.B) {
	s := store(b, client(b, testserver.Redis(b).Addr))
	r := request("bench", owner())
	r.TTL, r.MaxTTL = time.Hour, time.Hour
	declareNewFor(b, s, r)
	mustAcquire(b, s, r)
	r.Owner = owner()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.Acquire(b.Context(), r); quorum.OutcomeOf(err) != quorum.OutcomeContended {
			b.Fatal(err)
		}
	}
}

// BenchmarkMany measures concurrent lock cycles on distinct keys.
func BenchmarkMany(b *testing.B) {
	s := store(b, client(b, testserver.Redis(b).Addr))
	r := request("bench", owner())
	r.TTL, r.MaxTTL = 15*time.Second, time.Minute
	declareNewFor(b, s, r)
	for _, n := range []int{1, 16, 128, 1024} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			b.ReportAllocs()
			var left atomic.Int64
			left.Store(int64(b.N))
			var all sync.WaitGroup
			b.ResetTimer()
			for i := range n {
				all.Go(func() {
					mine := r
					mine.Key, mine.Owner = fmt.Sprint("bench ", i), owner()
					for left.Add(-1) >= 0 {
						mine.Owner.Attempt++
						mustAcquire(b, s, mine)
						mustRelease(b, s, mine)
					}
				})
			}
			all.Wait()
		})
	}
}

// nodes starts n servers, and returns a Locker over them and a client of each.
func nodes(tb testing.TB, n int, options ...quorum.Option) (*quorum.Locker, []*redis.Client) {
	tb.Helper()
	var members []quorum.Store
	var clients []*redis.Client
	for i := range n {
		c := client(tb, testserver.Redis(tb).Addr)
		s, err := redisstore.New(fmt.Sprint("n", i), c)
		if err != nil {
			tb.Fatal(err)
		}
		members, clients = append(members, s), append(clients, c)
	}
	set, err := quorum.Combine(quorum.Consensus(), members...)
	if err != nil {
		tb.Fatal(err)
	}
	l, err := quorum.New(set, options...)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = l.Close(context.Background()) })
	if err := l.Init(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return l, clients
}

// once acquires a lock and releases it.
func once(tb testing.TB, l *quorum.Locker, key string) {
	lease, err := l.Acquire(tb.Context(), key)
	if err == nil {
		err = lease.Release(tb.Context())
	}
	if err != nil {
		tb.Error(err)
	}
}

// BenchmarkCycle measures concurrent lock cycles on distinct keys over three and five servers. The
// "scripts" row is the baseline: it pipelines the same scripts through the same clients, without
// the protocol.
//
// "cpu-us" is the CPU time per cycle of this process and the servers together. On a shared machine
// it is more reliable than the rates.
func BenchmarkCycle(b *testing.B) {
	for _, n := range []int{3, 5} {
		l, clients := nodes(b, n)
		for _, many := range []int{1, 16, 128, 1024} {
			b.Run(fmt.Sprintf("stores=%d/goroutines=%d", n, many), func(b *testing.B) {
				b.ReportAllocs()
				var left atomic.Int64
				left.Store(int64(b.N))
				var all sync.WaitGroup
				ours, theirs := cpu(b, clients)
				b.ResetTimer()
				for i := range many {
					all.Go(func() {
						for key := fmt.Sprint("bench ", i); left.Add(-1) >= 0; {
							once(b, l, key)
						}
					})
				}
				all.Wait()
				report(b, clients, b.N, ours, theirs)
			})
		}
		sent := conversation(b, l, clients)
		b.Run(fmt.Sprintf("stores=%d/scripts", n), func(b *testing.B) { repeat(b, clients, sent) })
	}
}

// cpu returns the processor time that this process and the servers have spent
// so far.
func cpu(b *testing.B, clients []*redis.Client) (ours, theirs time.Duration) {
	b.Helper()
	var own syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &own); err != nil {
		b.Fatal(err)
	}
	ours = time.Duration(own.Utime.Nano() + own.Stime.Nano())
	for _, c := range clients {
		info, err := c.InfoMap(b.Context(), "cpu").Result()
		if err != nil {
			b.Fatal(err)
		}
		for _, field := range []string{"used_cpu_sys", "used_cpu_user"} {
			seconds, err := strconv.ParseFloat(info["CPU"][field], 64)
			if err != nil {
				b.Fatal(err)
			}
			theirs += time.Duration(seconds * float64(time.Second))
		}
	}
	return ours, theirs
}

// report reports the rate of n operations and the processor time of each.
func report(b *testing.B, clients []*redis.Client, n int, ours, theirs time.Duration) {
	b.Helper()
	b.StopTimer()
	here, there := cpu(b, clients)
	b.ReportMetric(float64(n)/b.Elapsed().Seconds(), "each/s")
	b.ReportMetric(float64((here-ours).Microseconds())/float64(n), "own-us")
	b.ReportMetric(float64((here-ours+there-theirs).Microseconds())/float64(n), "cpu-us")
}

// BenchmarkHeld holds b.N leases for three renewals each; run it with
// -benchtime 10000x. "each" counts renewals, "late" those that had not
// succeeded after half of the TTL, and "calls/trip" the calls in a pipeline.
func BenchmarkHeld(b *testing.B) {
	const ttl = 9 * time.Second
	var renewed, late, trips, calls atomic.Int64
	l, clients := nodes(b, 3, quorum.TTL(ttl), quorum.Expiring(ttl/2), quorum.Observe(func(e quorum.Event) {
		switch e.Kind {
		case quorum.EventRenewed:
			renewed.Add(1)
		case quorum.EventExpiring, quorum.EventLost, quorum.EventRenewFailed:
			late.Add(1)
		}
	}))
	for _, c := range clients {
		c.AddHook(before(func(names ...string) {
			trips.Add(1)
			calls.Add(int64(len(names)))
		}))
	}
	var all sync.WaitGroup
	var next atomic.Int64
	for range 64 {
		all.Go(func() {
			for i := next.Add(1); i <= int64(b.N); i = next.Add(1) {
				if _, err := l.Acquire(b.Context(), fmt.Sprint("held ", i)); err != nil {
					b.Error(err)
				}
			}
		})
	}
	all.Wait()
	renewed.Store(0)
	trips.Store(0)
	calls.Store(0)
	ours, theirs := cpu(b, clients)
	b.ResetTimer()
	<-time.After(ttl)
	report(b, clients, max(int(renewed.Load()), 1), ours, theirs)
	b.ReportMetric(float64(late.Load()), "late")
	b.ReportMetric(float64(calls.Load())/float64(max(trips.Load(), 1)), "calls/trip")
}

// sending is a client hook that is called before each command is sent.
type sending func(redis.Cmder)

func (sending) DialHook(next redis.DialHook) redis.DialHook { return next }

func (f sending) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		f(cmd)
		return next(ctx, cmd)
	}
}

func (f sending) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			f(cmd)
		}
		return next(ctx, cmds)
	}
}

// names is the number of cycles in a conversation, and of commands in each of
// its pipelines.
const names = 256

// conversation returns the commands that each server receives during a series of lock cycles. It
// closes the Locker, so that the last releases are included.
func conversation(b *testing.B, l *quorum.Locker, clients []*redis.Client) [][][]any {
	b.Helper()
	sent := make([][][]any, len(clients))
	var mu sync.Mutex
	on := true
	for i, c := range clients {
		c.AddHook(sending(func(cmd redis.Cmder) {
			mu.Lock()
			defer mu.Unlock()
			if !on || cmd.Name() != "evalsha" {
				return
			}
			var args []any
			for _, a := range cmd.Args() {
				if s, ok := a.(*string); ok {
					a = *s
				}
				args = append(args, a)
			}
			sent[i] = append(sent[i], args)
		}))
	}
	for i := range names {
		once(b, l, fmt.Sprint("bench ", i))
	}
	if err := l.Close(b.Context()); err != nil {
		b.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	on = false
	return sent
}

// repeat replays a conversation with as many concurrent pipelines as the store uses.
func repeat(b *testing.B, clients []*redis.Client, sent [][][]any) {
	const workers = redisstore.MaxWorkers
	rounds := (b.N + names*workers - 1) / (names * workers)
	ours, theirs := cpu(b, clients)
	b.ResetTimer()
	var all sync.WaitGroup
	for i, c := range clients {
		for range workers {
			all.Go(func() {
				for range rounds {
					for from := 0; from < len(sent[i]); from += names {
						pipe := c.Pipeline()
						for _, args := range sent[i][from:min(from+names, len(sent[i]))] {
							pipe.Do(b.Context(), args...)
						}
						if _, err := pipe.Exec(b.Context()); err != nil {
							b.Error(err)
						}
					}
				}
			})
		}
	}
	all.Wait()
	report(b, clients, rounds*names*workers, ours, theirs)
}
