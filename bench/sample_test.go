//go:build linux

package bench

import (
	"context"
	"errors"
	"math"
	"runtime"
	"runtime/metrics"
	"slices"
	"sync"
	"syscall"
	"time"
)

// locks is one client of a lock library.
type locks interface {
	// acquire blocks until it holds key or ctx is done.
	acquire(ctx context.Context, key string) (held, error)
}

// held is a lock that was acquired.
type held interface {
	Release(ctx context.Context) error
}

// releaseFunc adapts a function to held.
type releaseFunc func(context.Context) error

func (f releaseFunc) Release(ctx context.Context) error { return f(ctx) }

// load is a closed loop in which each worker repeatedly acquires, holds and releases a lock.
type load struct {
	locks     []locks // worker i uses locks[i % len(locks)]
	workers   int
	key       func(worker, cycle int) string
	hold      time.Duration
	length    time.Duration // no cycle starts after this time
	cycles    int           // the maximum per worker; 0 means unlimited
	contended bool          // length starts once the workers have queued, and remaining waits are canceled
	skip      time.Duration // at least one cycle starts after this time, regardless of length
}

// rampUp is the time that contenders get to join the queue before the sample starts.
const rampUp = time.Second

// drainTimeout is the time that running cycles get to finish at the end of a load.
const drainTimeout = 30 * time.Second

// cycle is one acquisition and release. Times are relative to the start of the load.
type cycle struct {
	worker    int
	requested time.Duration // Acquire was called
	held      time.Duration // and returned
	releasing time.Duration // Release was called
	released  time.Duration // and returned
	err       error
}

// latency is the time spent in Acquire and Release.
func (c cycle) latency() time.Duration { return c.held - c.requested + c.released - c.releasing }

// run returns the finished cycles, ordered by when Acquire returned.
func (l load) run() []cycle {
	wait := l.length + drainTimeout
	bounded, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	waiting := bounded
	if l.contended {
		waiting, cancel = context.WithTimeout(bounded, l.length)
		defer cancel()
	}
	cycles := make([][]cycle, l.workers)
	start := time.Now()
	var all sync.WaitGroup
	for w := range l.workers {
		all.Go(func() { cycles[w] = l.work(waiting, bounded, start, w) })
	}
	all.Wait()
	sum := slices.Concat(cycles...)
	slices.SortFunc(sum, func(a, b cycle) int { return int(a.held - b.held) })
	return sum
}

func (l load) work(waiting, bounded context.Context, start time.Time, worker int) []cycle {
	mine := l.locks[worker%len(l.locks)]
	out := make([]cycle, 0, 16+16384/l.workers) // a small total keeps garbage collection out of the measurement
	last := time.Duration(-1)
	for i := 0; l.cycles == 0 || i < l.cycles; i++ {
		c := cycle{worker: worker, requested: time.Since(start)}
		if c.requested >= l.length && last >= l.skip {
			break
		}
		last = c.requested
		h, err := mine.acquire(waiting, l.key(worker, i))
		c.held = time.Since(start)
		if c.err = err; err == nil {
			err = hold(l.hold)
			c.releasing = time.Since(start)
			c.err = errors.Join(err, h.Release(bounded))
			c.released = time.Since(start)
		}
		out = append(out, c)
		if waiting.Err() != nil {
			break
		}
	}
	return out
}

// sample holds the figures of one run by name. Times are in microseconds, and costs are per cycle.
type sample map[string]float64

// sample runs a load between two readings of the client's and the servers' counters,
// and returns the cycles in that interval. Under contention, it excludes the initial
// rush and the final cancellation.
func (s *servers) sample(r row, l load) (sample, []cycle) {
	runtime.GC()
	length := l.length
	if l.contended {
		l.length += rampUp + rampUp/10
	}
	var all []cycle
	var run sync.WaitGroup
	before, used := s.count(r.commands), processUsage()
	begun, from := time.Now(), time.Duration(0)
	run.Go(func() { all = l.run() })
	if l.contended {
		<-time.After(rampUp)
		before, used, from = s.count(r.commands), processUsage(), time.Since(begun)
		<-time.After(rampUp + length - from)
	} else {
		run.Wait()
	}
	to, now := time.Since(begun), processUsage()
	if !l.contended {
		<-time.After(10 * time.Millisecond) // lets background requests finish
	}
	counted := s.between(before, r.commands)
	run.Wait()
	if l.contended {
		all = slices.DeleteFunc(all, func(c cycle) bool { return c.held < from || c.held >= to && c.err == nil })
	}
	took := to - from
	good := slices.DeleteFunc(slices.Clone(all), func(c cycle) bool { return c.err != nil })
	n := float64(len(good))
	if n == 0 {
		return sample{"rate": 0, "success": 0}, all
	}
	m := sample{
		"success":    n / float64(len(all)),
		"allocs":     float64(now.allocs-used.allocs) / n,
		"goroutines": float64(now.goroutines-used.goroutines) / n,
		"client CPU": micros(now.cpu-used.cpu) / n,
		"server CPU": micros(counted.cpu) / n,
		"commands":   counted.commands / n,
		"reads":      counted.reads / n,
		"writes":     counted.writes / n,
	}
	var cycles []time.Duration
	for _, c := range good {
		cycles = append(cycles, c.latency())
	}
	m["rate"] = n / took.Seconds()
	m["cycle"], m["cycle p99"] = percentile(cycles, 0.5), percentile(cycles, 0.99)
	return m, all
}

// usage is the cumulative resource usage of this process.
type usage struct {
	allocs, goroutines uint64
	cpu                time.Duration
}

func processUsage() usage {
	read := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
	metrics.Read(read)
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // it cannot fail
	return usage{memory.Mallocs, read[0].Value.Uint64(), time.Duration(r.Utime.Nano() + r.Stime.Nano())}
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// percentile is a quantile in microseconds, or NaN without data.
func percentile(all []time.Duration, q float64) float64 {
	if len(all) == 0 {
		return math.NaN()
	}
	slices.Sort(all)
	return micros(all[min(int(q*float64(len(all))), len(all)-1)])
}
