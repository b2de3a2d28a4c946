//go:build unix

package redisstore_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// Of the seven connections in docs/stores/redis.md, notifications and the fast handover take three.
func TestConcurrentJobsAndListsShareFourConnections(t *testing.T) {
	t.Parallel()
	p := testserver.NewProxy(t, testserver.Redis(t).Addr)
	s := fromDSN(t, "redis://"+p.Addr+"?allow_volatile=true&pool_timeout=1h"+patient)
	l := acceptance.Locker(t, s)
	acceptance.Initialize(t, l)
	p.Delay(2 * time.Millisecond) // so that the requests overlap
	var calls sync.WaitGroup
	for i := range 30 {
		calls.Go(func() {
			if _, err := s.List(t.Context(), request("", owner()), ""); err != nil {
				t.Error(err)
			}
			if err := l.Once(t.Context(), fmt.Sprint("job ", i), "v1", func(context.Context, *quorum.Lease) error { return nil }); err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	if n := redisstore.Client(s).PoolStats().TotalConns; n > 4 {
		t.Errorf("the client keeps %d connections, want at most 4", n)
	}
}

func TestRenewalDoesNotWaitForValueRequests(t *testing.T) {
	t.Parallel()
	wantRenewalToOvertake(t, func(s *redisstore.Store, r quorum.Request) {
		r.Keep = time.Hour
		want := "value of " + r.Key
		if got, _, err := s.SwapValue(t.Context(), r, "", want); got != want || err != nil {
			t.Errorf("SwapValue = %q, %v; want %q", got, err, want)
		}
	})
}

func TestRenewalDoesNotWaitForListings(t *testing.T) {
	t.Parallel()
	wantRenewalToOvertake(t, func(s *redisstore.Store, r quorum.Request) {
		if page, err := s.List(t.Context(), r, ""); len(page.Names) != 1 || err != nil {
			t.Errorf("List = %v, %v; want the held lock", page, err)
		}
	})
}

// wantRenewalToOvertake checks that concurrent calls of send take two connections, and that a renewal gets another.
func wantRenewalToOvertake(t *testing.T, send func(*redisstore.Store, quorum.Request)) {
	p := testserver.NewProxy(t, testserver.Redis(t).Addr)
	s := fromDSN(t, "redis://"+p.Addr+"?pool_timeout=1h"+patient)
	held := request("held", owner())
	held.TTL, held.MaxTTL, held.Limit = time.Hour, time.Hour, time.Minute
	declareNewFor(t, s, held)
	mustAcquire(t, s, held)
	reserve(t, s, redisstore.MaxWorkers+redisstore.RecordLanes)()
	p.Hold(true, false)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer p.Resume()
	for i := range 30 {
		r := held
		r.Key = fmt.Sprint("key ", i)
		calls.Go(func() { send(s, r) })
	}
	await(t, "the other requests to be sent", func() bool { return p.HeldRequests() >= 2 })
	calls.Go(func() {
		if _, err := s.Extend(t.Context(), held); err != nil {
			t.Error(err)
		}
	})
	await(t, "only the renewal to join them", func() bool { return redisstore.BusyWorkers(s) == 1 && p.HeldRequests() == 3 })
}
