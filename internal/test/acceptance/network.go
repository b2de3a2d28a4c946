//go:build unix

package acceptance

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// ColdStart tests stores whose clients have no connection yet.
type ColdStart struct {
	// Open returns a Locker with new clients. The stores must be initialized.
	Open func(options ...quorum.Option) *quorum.Locker
	// Slow delays each connection that is made from now on.
	Slow func(d time.Duration)
	// ReusesLateConn indicates that the client reuses a connection that was established after its call timed out.
	ReusesLateConn bool
}

// Run tests that slow connections are never reported as contention. If they are established within
// the call timeout, the first attempt succeeds. Otherwise the error reports a timeout, and the
// store votes again later.
func (c ColdStart) Run(t *testing.T) {
	t.Helper()
	c.Slow(300 * time.Millisecond)
	l := c.Open(quorum.CallLimit(10 * time.Second))
	lease, err := l.TryAcquire(t.Context(), "slow")
	if err != nil {
		t.Fatalf("TryAcquire with a connection delay of 300 ms: %v", err)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
	if !c.ReusesLateConn {
		return
	}
	const delay = 600 * time.Millisecond
	c.Slow(delay)
	tries := 0
	Await(t, "an attempt that times out", func() bool {
		tries++
		l = c.Open(quorum.CallLimit(100 * time.Millisecond))
		start := time.Now()
		lease, err = l.TryAcquire(t.Context(), "late "+strconv.Itoa(tries))
		return err != nil || time.Since(start) < delay // a stalled process may see the response before the timeout
	})
	if !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrHeld) {
		t.Fatalf("TryAcquire with a connection delay of 600 ms = %v, %v; want ErrNoQuorum", lease, err)
	}
	// The lease also tracks the timeout, and may detect it before the call does.
	if text := err.Error(); !strings.Contains(text, ": timed out") {
		t.Errorf("the error does not report a timeout: %v", err)
	}
	voted := map[string]bool{}
	Await(t, "a vote from every store", func() bool {
		tries++
		lease, err := l.TryAcquire(t.Context(), "later "+strconv.Itoa(tries)) // each key queries the stores in a different order
		if errors.Is(err, quorum.ErrHeld) {
			t.Errorf("a slow connection was reported as contention: %v", err)
		}
		if err != nil {
			return false
		}
		defer func() { _ = lease.Release(t.Context()) }()
		all := true
		for _, v := range lease.Votes() {
			voted[v.Store] = voted[v.Store] || v.Outcome == quorum.OutcomeGranted
			all = all && voted[v.Store]
		}
		return all
	})
}

// renewalCounter counts the completed calls to a store's Extend method.
type renewalCounter struct {
	quorum.Store
	returned atomic.Int32
}

func (s *renewalCounter) Unwrap() quorum.Store { return s.Store }

func (s *renewalCounter) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	defer s.returned.Add(1)
	return s.Store.Extend(ctx, r)
}

// DroppedConnections tests a store on a network that silently drops the traffic of open connections, while new
// connections work.
type DroppedConnections struct {
	// Store reaches its server over that network. The server was never used.
	Store quorum.Store
	// Forget starts dropping the traffic of all open connections.
	Forget func()
	// Other reaches the same server in another way.
	Other quorum.Store
}

// Run tests that at most two calls fail, and that a waiter is notified of a release long before it
// would poll, which is when the holder's vote expires.
func (c DroppedConnections) Run(t *testing.T) {
	waits := make(chan struct{})
	var once sync.Once
	others := Locker(t, c.Other, quorum.TTL(time.Minute), quorum.CallLimit(15*time.Second))
	Initialize(t, others)
	store := &renewalCounter{Store: c.Store}
	locks := Locker(t, store, quorum.TTL(time.Minute), quorum.CallLimit(2*time.Second), quorum.Observe(func(e quorum.Event) {
		if e.Kind == quorum.EventWaiting {
			once.Do(func() { close(waits) })
		}
	}))
	held, err := locks.Acquire(t.Context(), "held")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 8 { // so that the client has several connections, if it uses one for each call
		all.Go(func() { _, _ = locks.Inspect(t.Context(), "held") })
	}
	all.Wait()
	c.Forget()
	var calls int32
	Await(t, "a successful call", func() bool {
		// Lease.Extend can time out just before the store's request returns, and fails immediately until then.
		eventually(time.Second, func() bool { return store.returned.Load() >= calls })
		err := held.Extend(t.Context(), time.Minute)
		calls++
		if err != nil && calls == 3 {
			t.Fatalf("the third call still uses a connection that was cut: %v", err)
		}
		return err == nil
	})

	other, err := others.Acquire(t.Context(), "waited for")
	if err != nil {
		t.Fatal(err)
	}
	waited := make(chan error, 1)
	go func() { // ends with the wait
		lease, err := locks.Acquire(t.Context(), "waited for", quorum.Wait(40*time.Second))
		if err == nil {
			err = lease.Release(t.Context())
		}
		waited <- err
	}()
	<-waits
	c.Forget()
	if err := errors.Join(other.Release(t.Context()), <-waited); err != nil {
		t.Errorf("wait with a broken watch connection: %v", err)
	}
}
