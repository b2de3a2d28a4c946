package redisstore_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// Calls that arrive while all workers are blocked must share one pipeline.
func TestCallsShareRoundTrips(t *testing.T) {
	node := testserver.Redis(t)
	c := redis.NewClient(&redis.Options{
		Addr: node.Addr, MaxRetries: -1, ContextTimeoutEnabled: true, DialTimeout: time.Minute, ReadTimeout: time.Minute,
	})
	t.Cleanup(func() { _ = c.Close() })
	s := store(t, c)
	r := request("", owner())
	r.TTL, r.MaxTTL, r.Limit = time.Minute, time.Minute, 30*time.Second
	declareNewFor(t, s, r)
	var trips atomic.Int64
	c.AddHook(before(func(names ...string) {
		if names[0] == "evalsha" {
			trips.Add(1)
		}
	}))
	node.Stall()
	var calls sync.WaitGroup
	acquire := func(i int) {
		calls.Go(func() {
			mine := r
			mine.Key, mine.Owner = fmt.Sprint("name ", i), owner()
			if _, err := s.Acquire(t.Context(), mine); err != nil {
				t.Errorf("%s: %v", mine.Key, err)
			}
		})
	}
	const workers, more = redisstore.MaxWorkers, 100
	for i := range workers {
		acquire(i)
		await(t, "a worker to be busy", func() bool { return trips.Load() == int64(i+1) })
	}
	for i := range more {
		acquire(workers + i)
	}
	await(t, "the remaining calls to be queued", func() bool { return redisstore.WaitingCalls(s) == more })

	// A call that is canceled in the queue is never sent.
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	mine := r
	mine.Key = "late"
	_, err := s.Acquire(ctx, mine)
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	if !errors.Is(err, context.DeadlineExceeded) || redisstore.WaitingCalls(s) != more {
		t.Errorf("got %v with %d calls queued, want DeadlineExceeded and the call dequeued", err, redisstore.WaitingCalls(s))
	}
	node.Resume()
	calls.Wait()
	if n := trips.Load(); n != workers+1 {
		t.Errorf("%d round trips for %d calls, want %d", n, workers+more, workers+1)
	}
	if n := c.Exists(t.Context(), "{quorum}:vote:late").Val(); n != 0 {
		t.Error("a canceled call was executed")
	}
}

// After SCRIPT FLUSH, each call in the pipeline is retried once by its caller.
func TestPipelineRetriesAfterScriptFlush(t *testing.T) {
	c := client(t, testserver.Redis(t).Addr)
	s := store(t, c)
	r := request("k", owner())
	declareNewFor(t, s, r)
	for range 5 {
		if err := c.ScriptFlush(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		var calls sync.WaitGroup
		for i := range 50 {
			calls.Go(func() {
				mine := r
				mine.Owner = owner()
				if mine.Key = fmt.Sprint("k ", i); i%2 == 0 {
					mine.Key, mine.Mode = "k", quorum.ModeShared
				}
				if _, err := s.Acquire(t.Context(), mine); err != nil {
					t.Error(err)
				}
				if err := s.Release(t.Context(), mine); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
	}
	if state, err := s.Inspect(t.Context(), r); err != nil || len(state.Holders) != 0 {
		t.Errorf("Inspect = %+v, %v; want no holders", state, err)
	}
}

// A pipeline uses the longest timeout of its calls, but each caller must return at its own deadline.
func TestPipelinedCallsKeepTheirDeadlines(t *testing.T) {
	node := testserver.Redis(t)
	s := store(t, client(t, node.Addr))
	declareNew(t, s)
	node.Stall()
	defer node.Resume()
	var calls sync.WaitGroup
	for i := range 40 {
		calls.Go(func() {
			r := request(fmt.Sprint("name ", i), owner())
			r.Limit = time.Minute
			limit := time.Duration(1+i%4) * 100 * time.Millisecond
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := s.Acquire(ctx, r)
			if o := quorum.OutcomeOf(err); o != quorum.OutcomeUnknown && o != quorum.OutcomeUndelivered {
				t.Errorf("%v", err)
			}
		})
	}
	calls.Wait() // all return, although the server never responds
	if n := redisstore.WaitingCalls(s); n != 0 {
		t.Errorf("%d calls are still queued", n)
	}
}

// faulty returns a store that has loaded its scripts, and whose client calls
// fault before each further script.
func faulty(t *testing.T, fault func()) *redisstore.Store {
	t.Helper()
	c := client(t, testserver.Redis(t).Addr)
	s := store(t, c)
	declareNew(t, s)
	mustAcquire(t, s, request("warm", owner()))
	c.AddHook(before(func(names ...string) {
		if names[0] == "evalsha" {
			fault()
		}
	}))
	return s
}

// begin starts an Acquire, and calls ended with its error.
func begin(t *testing.T, s *redisstore.Store, name string, limit time.Duration, ended func(error)) {
	t.Helper()
	r := request(name, owner())
	r.Limit = limit
	if !s.Begin(quorum.NewCall(t.Context(), quorum.VerbAcquire, r, func(_ quorum.Grant, err error) { ended(err) })) {
		t.Fatal("Begin declined the call")
	}
}

// While all workers are blocked, new calls must remove expired calls from the queue.
func TestExpiredCallsDoNotAccumulate(t *testing.T) {
	free := make(chan struct{})
	var trips atomic.Int64
	s := faulty(t, func() { trips.Add(1); <-free })
	const many = 50
	var all, late atomic.Int64
	count := func(err error) {
		if all.Add(1); quorum.OutcomeOf(err) == quorum.OutcomeUndelivered {
			late.Add(1)
		}
	}
	for i := range redisstore.MaxWorkers {
		begin(t, s, fmt.Sprint("worker ", i), 20*time.Second, count)
		await(t, "a worker to be busy", func() bool { return trips.Load() == int64(i+1) })
	}
	for i := range many {
		begin(t, s, fmt.Sprint("k ", i), 50*time.Millisecond, count)
	}
	last := 0
	await(t, "the queued calls to expire", func() bool {
		begin(t, s, fmt.Sprint("more ", last), 20*time.Second, count)
		last++
		return late.Load() >= many
	})
	close(free)
	await(t, "all calls to complete", func() bool { return all.Load() == int64(redisstore.MaxWorkers+many+last) })
}

// A panic gives all calls in the pipeline an unknown outcome, and the store keeps working.
func TestHookPanicGivesUnknownOutcome(t *testing.T) {
	var panics atomic.Bool
	s := faulty(t, func() {
		if panics.CompareAndSwap(true, false) {
			panic("broken")
		}
	})
	panics.Store(true)
	_, err := s.Acquire(t.Context(), request("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUnknown)
	if !strings.Contains(err.Error(), "the client panicked: broken") {
		t.Errorf("got %v, want an error that includes the panic value", err)
	}
	mustAcquire(t, s, request("k", owner()))
}

// Workers that exit through runtime.Goexit, as with t.FailNow, must be replaced.
func TestWorkerIsReplacedAfterGoexit(t *testing.T) {
	var ends atomic.Int64
	s := faulty(t, func() {
		if ends.Add(-1) >= 0 {
			runtime.Goexit()
		}
	})
	ends.Store(redisstore.MaxWorkers)
	for i := range redisstore.MaxWorkers {
		_, err := s.Acquire(t.Context(), request(fmt.Sprint("k ", i), owner()))
		wantOutcome(t, err, quorum.OutcomeUnknown)
	}
	for i := range 5 {
		mustAcquire(t, s, request(fmt.Sprint("k ", i), owner()))
	}
}
