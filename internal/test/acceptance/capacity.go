//go:build unix

package acceptance

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Capacity tests that one client can hold many leases while it waits for many other keys.
type Capacity struct {
	// Store is the client under test. Its server has never been used.
	Store quorum.Store
	// Other is a second client of the same server. It holds the keys that Store waits for.
	Other quorum.Store
	// Leases is the number of leases to hold, and Waits the number of keys to wait for.
	Leases, Waits int
	// Options override those of both lockers, which by default renew every three seconds
	// and use timeouts that suit a loaded machine.
	Options []quorum.Option
}

// capacityTimeout bounds the whole test.
const capacityTimeout = 5 * time.Minute

// Run acquires the leases and starts the waiters. Once every lease has been renewed twice
// while they wait, it passes the keys to the waiters and releases everything. Any lost lease,
// failed renewal or failed store call fails the test.
func (c Capacity) Run(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), capacityTimeout)
	var waiters sync.WaitGroup
	defer func() { cancel(); waiters.Wait() }()
	events := &capacityEvents{renewals: map[string]int{}, waiting: map[string]bool{}}
	options := slices.Concat([]quorum.Option{
		quorum.TTL(time.Minute), quorum.RenewEvery(3 * time.Second), quorum.CallLimit(10 * time.Second),
		quorum.ReleaseLimit(time.Minute), quorum.Observe(events.observe),
	}, c.Options)
	locks, others := Locker(t, c.Store, options...), Locker(t, c.Other, options...)
	began := time.Now()
	check := func(phase string, err error) {
		t.Helper()
		if e := events.firstFailure(); e != nil {
			t.Fatalf("%s: event %q for key %q: %v", phase, e.Kind, e.Key, e.Err)
		}
		if err != nil {
			t.Fatalf("%s: %v", phase, err)
		}
		t.Logf("%s: %v", phase, time.Since(began).Round(time.Millisecond))
		began = time.Now()
	}
	check("initialize the store", locks.Init(ctx))
	held, err := acquireMany(ctx, locks, "held:", c.Leases)
	check("acquire the leases", err)
	blockers, err := acquireMany(ctx, others, "awaited:", c.Waits)
	check("acquire the awaited keys", err)
	granted, errs := make([]*quorum.Lease, c.Waits), make([]error, c.Waits)
	for i, blocker := range blockers {
		waiters.Go(func() { // ends with ctx at the latest
			granted[i], errs[i] = locks.Acquire(ctx, blocker.Key(), quorum.WaitForever())
		})
	}
	Poll(t, capacityTimeout, "two renewals of every lease", func() bool { return events.settled(held, c.Waits) })
	check("hold and wait", nil)
	check("release the awaited keys", releaseMany(ctx, blockers))
	waiters.Wait()
	check("grant the awaited keys", cmp.Or(errs...))
	for i, lease := range granted {
		if lease.Token() <= blockers[i].Token() {
			t.Errorf("%s: token %d after %d", lease.Key(), lease.Token(), blockers[i].Token())
		}
	}
	check("release the leases", releaseMany(ctx, append(held, granted...)))
}

// concurrently calls f for each number below n, on a bounded number of goroutines.
func concurrently(n int, f func(i int) error) error {
	var workers sync.WaitGroup
	errs := make([]error, 128)
	for w := range errs {
		workers.Go(func() { // ends before Wait returns
			for i := w; i < n && errs[w] == nil; i += len(errs) {
				errs[w] = f(i)
			}
		})
	}
	workers.Wait()
	return cmp.Or(errs...)
}

func acquireMany(ctx context.Context, l *quorum.Locker, prefix string, n int) ([]*quorum.Lease, error) {
	leases := make([]*quorum.Lease, n)
	return leases, concurrently(n, func(i int) (err error) {
		leases[i], err = l.TryAcquire(ctx, prefix+strconv.Itoa(i))
		return err
	})
}

func releaseMany(ctx context.Context, leases []*quorum.Lease) error {
	return concurrently(len(leases), func(i int) error { return leases[i].Release(ctx) })
}

// capacityEvents tracks the progress of a [Capacity] test.
type capacityEvents struct {
	mu       sync.Mutex
	renewals map[string]int // by key, since the last waiter was first reported
	waiting  map[string]bool
	failure  *quorum.Event
}

func (c *capacityEvents) observe(e quorum.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e.Kind {
	case quorum.EventRenewed:
		c.renewals[e.Key]++
	case quorum.EventWaiting:
		if !c.waiting[e.Key] {
			c.waiting[e.Key] = true
			clear(c.renewals)
		}
	case quorum.EventFailed, quorum.EventRenewFailed, quorum.EventLost, quorum.EventReleaseFail, quorum.EventStoreFailed:
		if c.failure == nil {
			c.failure = &e
		}
	}
}

func (c *capacityEvents) firstFailure() *quorum.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure
}

// settled reports whether something has failed, or all waiters are waiting and every lease
// has been renewed twice since.
func (c *capacityEvents) settled(held []*quorum.Lease, waits int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure != nil || (len(c.waiting) >= waits &&
		!slices.ContainsFunc(held, func(l *quorum.Lease) bool { return c.renewals[l.Key()] < 2 }))
}
