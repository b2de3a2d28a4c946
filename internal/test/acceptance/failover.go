//go:build unix

package acceptance

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Failover tests that a running client recovers when its address moves to another server, or
// when its server changes role, while its connections stay open.
type Failover struct {
	// Start starts an unused deployment. It returns the address to pass to Clients, and a
	// function that performs the failover and returns once the new server accepts requests.
	Start func(t *testing.T) (addr string, failover func())
	// Clients has a constructor for each kind of client, such as one opened from a DSN and
	// one supplied by the user. Each call must return a store with new connections.
	Clients map[string]func(t *testing.T, addr string) quorum.Store
	// MaxTTL bounds leases and quarantines. The default is two seconds.
	MaxTTL time.Duration
}

// failoverTimeout distinguishes a stranded client from a slow machine.
const failoverTimeout = 45 * time.Second

// Run logs the time from the failover to the next lock, for a running client of each kind and
// for a new client. Each parallel subtest has a separate deployment, because a healthy client
// would end the quarantine on behalf of a stranded one and hide the fault.
func (f Failover) Run(t *testing.T) {
	for i, kind := range slices.Sorted(maps.Keys(f.Clients)) {
		t.Run("running "+kind, func(t *testing.T) { f.run(t, kind, true) })
		if i == 0 {
			t.Run("new "+kind, func(t *testing.T) { f.run(t, kind, false) })
		}
	}
}

func (f Failover) run(t *testing.T, kind string, running bool) {
	t.Parallel()
	addr, failover := f.Start(t)
	maxTTL := cmp.Or(f.MaxTTL, 2*time.Second)
	open := func() *quorum.Locker {
		return Locker(t, f.Clients[kind](t, addr), quorum.TTL(maxTTL), quorum.MaxTTL(maxTTL), quorum.CallLimit(maxTTL/2))
	}
	locks := open()
	Initialize(t, locks)
	fillPools(t.Context(), locks)
	before := Cycle(t, locks, "job")
	if !running {
		_ = locks.Close(t.Context()) // votes that it fails to release expire
	}

	failover()
	start := time.Now()
	if !running {
		locks = open()
	}
	lease, err := locks.Acquire(t.Context(), "job", quorum.Wait(failoverTimeout))
	if err != nil {
		t.Fatalf("no lock after the failover: %v", err)
	}
	t.Logf("next lock %v after the failover (MaxTTL %v)", time.Since(start).Round(time.Millisecond), maxTTL)
	if lease.Token() <= before {
		t.Errorf("fencing token %d after the failover, want more than %d", lease.Token(), before)
	}

	// A lock from the previous server would not exclude a new client.
	other, err := open().Acquire(t.Context(), "job", quorum.Wait(maxTTL/4))
	if err == nil && lease.Remaining() > 0 {
		t.Fatalf("two holders after the failover, with fencing tokens %d and %d", lease.Token(), other.Token())
	}
	Await(t, "concurrent requests to succeed on all connections", func() bool { return fillPools(t.Context(), locks) })
}

// fillPools makes concurrent requests, so that the client uses several connections. It
// reports whether all of them succeeded.
func fillPools(ctx context.Context, locks *quorum.Locker) bool {
	var all sync.WaitGroup
	succeeded := make([]bool, 8)
	for i := range succeeded {
		all.Go(func() {
			key := "pool " + strconv.Itoa(i)
			lease, err := locks.TryAcquire(ctx, key)
			if err != nil {
				return
			}
			_, err = locks.Inspect(ctx, key)
			succeeded[i] = lease.Release(ctx) == nil && err == nil
		})
	}
	all.Wait()
	return !slices.Contains(succeeded, false)
}
