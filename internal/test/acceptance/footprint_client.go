//go:build unix

package acceptance

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/storetest"
)

// meteredClient is a client whose connections, requests and failures are counted.
type meteredClient struct {
	set   *quorum.CombinedStore
	locks *quorum.Locker
	// requests returns the total so far, and connections how many are open.
	requests, connections func() int
	events                capacityEvents
}

// newMeteredClient opens a client that reaches the server through a separate proxy.
func newMeteredClient(t *testing.T, f Footprint) *meteredClient {
	t.Helper()
	c := &meteredClient{events: capacityEvents{renewals: map[string]int{}, waiting: map[string]bool{}}}
	open := func(addr string) {
		set, err := quorum.Open(t.Context(), []string{f.DSN(addr)}, f.Opener)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = set.Close() })
		c.set = set
	}
	var store quorum.Store
	if f.Server == "" {
		open("")
		logged := storetest.Spoil(c.set.Members()[0])
		t.Cleanup(logged.Close)
		store, c.connections = logged, func() int { return 0 }
		c.requests = func() int { return len(logged.Log(nil)) }
	} else {
		proxy := testserver.NewProxy(t, f.Server)
		open(proxy.Addr)
		store, c.connections = c.set, proxy.OpenConnections
		c.requests = func() int { return proxy.Traffic().RoundTrips }
	}
	// No call times out on a loaded machine, and no lease is renewed.
	c.locks = Locker(t, store, quorum.TTL(5*time.Minute), quorum.MaxTTL(5*time.Minute), quorum.CallLimit(time.Minute),
		quorum.ReleaseLimit(time.Minute), quorum.FailOnOutage(), quorum.Observe(c.events.observe))
	return c
}

// use waits for a lock, holds it for a time and releases it.
func (c *meteredClient) use(ctx context.Context, key string, hold time.Duration) error {
	lease, err := c.locks.Acquire(ctx, key, quorum.Wait(awaitLimit))
	if err != nil {
		return err
	}
	time.Sleep(hold)
	return lease.Release(ctx)
}

// acquireSlot waits for one of footprintKeys slots.
func (c *meteredClient) acquireSlot(ctx context.Context, key string) (*quorum.Slot, error) {
	slots, err := c.locks.Slots(key, footprintKeys)
	if err != nil {
		return nil, err
	}
	return slots.Acquire(ctx)
}

// measure returns what the client uses while workload runs.
func (c *meteredClient) measure(workload func()) (used usage) {
	began, before := time.Now(), c.requests()
	done := make(chan struct{})
	var sampler sync.WaitGroup
	sampler.Go(func() { // exits when measure returns
		for {
			used.connections = max(used.connections, c.connections())
			select {
			case <-done:
				return
			case <-time.After(5 * time.Millisecond):
			}
		}
	})
	defer func() {
		close(done)
		sampler.Wait()
		used.requests, used.took = c.requests()-before, time.Since(began)
	}()
	workload()
	return
}

// waitsFor reports whether the client has reported a wait for the key.
func (c *meteredClient) waitsFor(key string) bool {
	c.events.mu.Lock()
	defer c.events.mu.Unlock()
	return c.events.waiting[key]
}

// failure describes the first event that has reported a failure, including one that no call returned.
func (c *meteredClient) failure() error {
	if e := c.events.firstFailure(); e != nil {
		return fmt.Errorf("event %q for key %q: %w", e.Kind, e.Key, e.Err)
	}
	return nil
}
