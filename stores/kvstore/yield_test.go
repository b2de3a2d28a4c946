package kvstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/soak"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// rowLocked executes one write at a time, as a busy InnoDB does for one row. A write takes its time even
// if its condition fails or its caller has given up.
type rowLocked struct {
	kvstore.Driver
	each time.Duration

	mu   sync.Mutex
	free time.Time
}

func (d *rowLocked) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	d.mu.Lock()
	wait := max(time.Until(d.free), 0) + d.each
	d.free = time.Now().Add(wait)
	d.mu.Unlock()
	if err := sleep(ctx, wait); err != nil {
		return "", err
	}
	return d.Driver.Put(ctx, key, value, expect)
}

//suite:test heavy
func TestWaitersBehindARowLockLetTheHolderRelease(t *testing.T) {
	for _, each := range soak.OneOf(0, 10*ms, 5*ms, 2*ms) {
		synctest.Test(t, func(t *testing.T) {
			b := backends[0]
			server, began := &rowLocked{Driver: b.deploy(t), each: each}, time.Now()
			var mu sync.Mutex
			var slowest time.Duration
			together(t, 64, func(int) error {
				lease, err := b.start(t, server, nil).Acquire(t.Context(), "k", quorum.Wait(30*time.Second))
				if err != nil {
					return err
				}
				time.Sleep(ms)
				released := time.Now()
				err = lease.Release(t.Context())
				mu.Lock()
				defer mu.Unlock()
				slowest = max(slowest, time.Since(released))
				return err
			})
			t.Logf("%v per write: all were served after %v; the slowest release took %v", each, time.Since(began), slowest)
		})
	}
}

// outrun lets every write to a lock whose key contains "hot key" lose its conflict.
type outrun struct{ kvstore.Driver }

func (outrun) Connections() int { return 1 }

func (d outrun) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if bytes.Contains(value, []byte("hot key")) {
		return "", sleep(ctx, 20*ms)
	}
	return d.Driver.Put(ctx, key, value, expect)
}

func TestWaitersThatYieldDoNotDelayOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := backends[0]
		server := b.deploy(t)
		holder, l := b.start(t, server, nil), process(t, outrun{server}, b.config, quorum.CallLimit(8*time.Second))
		ctx, cancel := context.WithCancel(t.Context())
		var waiters sync.WaitGroup
		defer waiters.Wait()
		defer cancel()
		for i := range 6 {
			key := fmt.Sprint("hot key", i)
			lease, err := holder.TryAcquire(t.Context(), key)
			check(t, err)
			defer lease.Release(t.Context())
			waiters.Go(func() { _, _ = l.Acquire(ctx, key, quorum.Wait(time.Minute)) }) // exits with ctx
		}
		for range 18 { // ends before a waiter's call times out
			time.Sleep(330 * ms)
			began := time.Now()
			lease, err := l.TryAcquire(ctx, "free")
			check(t, err)
			if took := time.Since(began); took > 250*ms {
				t.Errorf("a free lock took %v of virtual time", took)
			}
			check(t, lease.Release(ctx))
			if _, err = l.TryAcquire(ctx, "hot key0"); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("TryAcquire of a key for which the client waits = %v, want ErrHeld", err)
			}
		}
	})
}

// joinsAfterTimeouts lets the named requests of a waiter time out in order, and reports whether its next
// request enters the queue. At "recover", the server answers a read.
func joinsAfterTimeouts(t *testing.T, steps []string) bool {
	s := newScene(t)
	var readsHang, writesHang atomic.Bool
	store := open(t, "a", delayedByContent{
		Driver: s.server,
		get:    func([]string) time.Duration { return foreverIf(readsHang.Load()) },
		put:    func([]byte) time.Duration { return foreverIf(writesHang.Load()) },
	}, kvstore.Config{Clock: clock.Go()})
	store.StopCleaning()
	_, err := s.other.Acquire(t.Context(), request("k"))
	check(t, err)
	waiter := request("k")
	waiter.Limit, waiter.Wait, waiter.Keep, waiter.Claim = time.Second, quorum.WaitQueue, time.Minute, time.Second
	poll := request("k")
	poll.Limit = 10 * ms
	_, err = store.Inspect(t.Context(), poll) // so that the waiter can write without reading
	check(t, err)

	for _, step := range steps {
		readsHang.Store(step == "poll")
		writesHang.Store(step == "write")
		want := context.DeadlineExceeded
		switch step {
		case "write":
			_, err = store.Acquire(t.Context(), waiter)
		case "poll":
			err = store.Watch(t.Context(), poll, func(quorum.Wake) {})
		case "recover":
			_, err = store.Inspect(t.Context(), poll)
			want = nil
		}
		if !errors.Is(err, want) {
			t.Fatalf("step %q returned %v, want %v", step, err, want)
		}
	}

	readsHang.Store(false)
	writesHang.Store(false)
	if _, err = store.Acquire(t.Context(), waiter); !errors.Is(err, quorum.ErrHeld) {
		t.Fatalf("Acquire = %v, want ErrHeld", err)
	}
	state, err := s.other.Inspect(t.Context(), poll)
	check(t, err)
	return state.Waiting == 1
}

func TestWaitersYieldToABusyLockButNotAfterAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		steps  []string
		yields bool
	}{
		"the write notices the outage first": {steps: []string{"write", "poll"}},
		"the poll notices the outage first":  {steps: []string{"poll", "write"}},
		"only the write is slow":             {steps: []string{"write"}, yields: true},
		"the write is slow after an outage":  {steps: []string{"poll", "recover", "write"}, yields: true},
	} {
		t.Run(name, func(t *testing.T) {
			const runs = 20 // about one yield in 30 ends before the request returns
			yields := 0
			for range runs {
				synctest.Test(t, func(t *testing.T) {
					if !joinsAfterTimeouts(t, c.steps) {
						yields++
					}
				})
			}
			if (yields > 0) != c.yields {
				t.Errorf("the waiter yielded in %d of %d runs", yields, runs)
			}
		})
	}
}
