//go:build unix

package acceptance

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Footprint tests what one client with a default DSN costs a healthy server, in connections and
// requests. No call may fail.
//
// The limits hold on a slow machine, because they are counts, and whatever a client repeats
// periodically is allowed in proportion to the elapsed time.
//
// A limit follows the documentation if that guarantees a figure. Otherwise it should allow twice the
// measured cost, as long as it still detects a collapse, such as one connection for each slot.
type Footprint struct {
	Opener quorum.Opener
	// Server is the address of a server that has never been used, or "" for a local store. Requests
	// to a server are counted as round trips on the network, and those to a local store as calls.
	Server string
	// DSN returns the DSN of a client that reaches the server at addr. It should authenticate if the
	// server supports that, so that logins count against the limits.
	DSN func(addr string) string

	Connections ConnectionLimits
	Requests    RequestLimits
}

// ConnectionLimits are the most connections that one client may have open.
type ConnectionLimits struct {
	Idle   int // while it uses at most one free lock at a time
	Slots  int // while one call waits for a semaphore with 20 slots
	Loaded int // while it waits for 20 keys or contends for them
	After  int // once it is idle again
	Closed int // after Close, if the client library shares them within the process
}

// RequestLimits are the most requests that one client may send on average.
type RequestLimits struct {
	Free      float64 // to acquire and release a free lock
	Waiting   float64 // for each second and key that it waits for, including the requests that join the queue
	Contended float64 // to acquire and release a contended lock, in addition to Waiting
}

const (
	footprintKeys = 20
	// idlePeriod is how long an idle client must stay silent between requests such as keep-alives.
	idlePeriod = time.Second
	// settleLimit is how long a client has to finish its background work after a workload.
	settleLimit = 20 * time.Second
)

// Run runs each workload in turn on the same clients, and then closes them.
func (f Footprint) Run(t *testing.T) {
	client, other := newMeteredClient(t, f), newMeteredClient(t, f)
	Initialize(t, other.locks)
	Cycle(t, client.locks, "first")
	f.idle(t, "an idle client", client, f.Connections.Idle)
	f.freeKeys(t, client)
	f.semaphore(t, other)
	f.standby(t, client, other)
	f.contendedKeys(t, client, other)
	f.idle(t, "after the load", client, f.Connections.After)
	f.close(t, client)
	f.close(t, other)
}

// close closes a client, which must not have reported a failure.
func (f Footprint) close(t *testing.T, c *meteredClient) {
	if err := errors.Join(c.locks.Close(t.Context()), c.set.Close(), c.failure()); err != nil {
		t.Error(err)
	}
	if !eventually(settleLimit, func() bool { return c.connections() <= f.Connections.Closed }) {
		t.Errorf("after Close: %d connections, want at most %d", c.connections(), f.Connections.Closed)
	}
}

// idle waits for a period in which the client sends nothing and has no more than the given connections.
func (f Footprint) idle(t *testing.T, workload string, c *meteredClient, connections int) {
	var used usage
	settled := eventually(settleLimit, func() bool {
		used = c.measure(func() { time.Sleep(idlePeriod) })
		return used.requests == 0 && used.connections <= connections
	})
	if !settled {
		workload += fmt.Sprintf(", %v later", settleLimit)
	}
	used.check(t, workload, connections, 0)
}

// freeKeys acquires and releases one new key after another.
func (f Footprint) freeKeys(t *testing.T, c *meteredClient) {
	used := c.measure(func() {
		for i := range footprintKeys {
			if err := c.use(t.Context(), "free:"+strconv.Itoa(i), 0); err != nil {
				t.Fatalf("free keys: %v", err)
			}
		}
	})
	used.check(t, "free keys", f.Connections.Idle, f.Requests.Free*footprintKeys+used.background())
}

// semaphore lets one call of a new client wait for a full semaphore, and then take over a slot.
func (f Footprint) semaphore(t *testing.T, holder *meteredClient) {
	const key = "semaphore"
	if !holder.set.Limits().Shares {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), awaitLimit)
	var waiter sync.WaitGroup
	defer func() { cancel(); waiter.Wait() }()
	held := make([]*quorum.Slot, footprintKeys)
	var err error
	for i := range held {
		if held[i], err = holder.acquireSlot(ctx, key); err != nil {
			t.Fatalf("fill the semaphore: %v", err)
		}
	}
	c := newMeteredClient(t, f)
	Cycle(t, c.locks, "first")
	f.idle(t, "a new client", c, f.Connections.Idle) // the first call's background reads can outlast it, and occupy a connection
	var slot *quorum.Slot
	used := c.measure(func() {
		waiter.Go(func() { slot, err = c.acquireSlot(ctx, key) }) // exits with ctx at the latest
		Await(t, "the call to wait for a slot", func() bool { return c.waitsFor(key) || c.failure() != nil })
		if err := held[0].Release(ctx); err != nil {
			t.Fatalf("release a slot: %v", err)
		}
		waiter.Wait()
		time.Sleep(idlePeriod) // the call leaves the other queues in the background
	})
	if err != nil {
		t.Fatalf("a contended semaphore: %v", err)
	}
	used.check(t, "a contended semaphore", f.Connections.Slots, f.polls(used))
	for _, slot := range append(held[1:], slot) {
		if err := slot.Release(ctx); err != nil {
			t.Fatalf("release a slot: %v", err)
		}
	}
	f.close(t, c)
}

// standby lets c wait for keys that holder holds, until it has reported each wait, and then take them over.
func (f Footprint) standby(t *testing.T, c, holder *meteredClient) {
	ctx, cancel := context.WithTimeout(t.Context(), awaitLimit)
	var waiters sync.WaitGroup
	defer func() { cancel(); waiters.Wait() }()
	held, err := acquireMany(ctx, holder.locks, "standby:", footprintKeys)
	if err != nil {
		t.Fatalf("acquire the keys of the standby: %v", err)
	}
	errs := make([]error, len(held))
	used := c.measure(func() {
		for i, lease := range held {
			waiters.Go(func() { errs[i] = c.use(ctx, lease.Key(), 0) }) // exits with ctx at the latest
		}
		for _, lease := range held {
			Await(t, "the standby to wait for every key", func() bool { return c.waitsFor(lease.Key()) || c.failure() != nil })
		}
	})
	used.check(t, "a standby", f.Connections.Loaded, f.polls(used))

	used = c.measure(func() {
		if err := releaseMany(ctx, held); err != nil {
			t.Fatalf("release the keys of the standby: %v", err)
		}
		waiters.Wait()
	})
	if err := errors.Join(errs...); err != nil {
		t.Fatalf("a standby: %v", err)
	}
	used.check(t, "a standby that takes over", f.Connections.Loaded, f.Requests.Contended*footprintKeys+f.polls(used))
}

// contendedKeys lets both clients take turns on every key.
func (f Footprint) contendedKeys(t *testing.T, c, other *meteredClient) {
	const rounds, hold = 4, 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(t.Context(), awaitLimit)
	defer cancel()
	clients := []*meteredClient{c, other}
	used := c.measure(func() {
		err := concurrently(len(clients)*footprintKeys, func(i int) error {
			for range rounds {
				if err := clients[i/footprintKeys].use(ctx, "contended:"+strconv.Itoa(i%footprintKeys), hold); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatalf("contended keys: %v", err)
		}
	})
	used.check(t, "contended keys", f.Connections.Loaded, f.Requests.Contended*rounds*footprintKeys+f.polls(used))
}

// polls returns how many requests a client may send if it waits for all keys throughout a workload.
func (f Footprint) polls(used usage) float64 {
	return f.Requests.Waiting * footprintKeys * used.took.Seconds()
}

// usage is what a client has used during a workload.
type usage struct {
	connections int // the most that were open at the same time
	requests    int
	took        time.Duration
}

// background returns how many requests an idle client may send in the same time.
func (u usage) background() float64 {
	return u.took.Seconds() / idlePeriod.Seconds()
}

func (u usage) check(t *testing.T, workload string, connections int, requests float64) {
	t.Helper()
	report := t.Logf
	if u.connections > connections || float64(u.requests) > requests {
		report = t.Errorf
	}
	report("%s: %d connections (limit %d) and %d requests (limit %.0f) in %v",
		workload, u.connections, connections, u.requests, requests, u.took.Round(time.Millisecond))
}
