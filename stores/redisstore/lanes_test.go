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
	p := testserver.NewProxy(t, testserver.Redis(t).Addr)
	s := fromDSN(t, "redis://"+p.Addr+"?pool_timeout=1h"+patient)
	declareNew(t, s)
	held := request("held", owner())
	held.Limit = time.Minute
	mustAcquire(t, s, held)
	reserve(t, s, redisstore.MaxWorkers+redisstore.RecordLanes)()
	p.Hold(true, false)
	var calls sync.WaitGroup
	for i := range 30 {
		calls.Go(func() {
			r, want := held, fmt.Sprint("value ", i)
			r.Key, r.Keep = fmt.Sprint("key ", i), time.Hour
			if got, _, err := s.SwapValue(t.Context(), r, "", want); got != want || err != nil {
				t.Errorf("SwapValue = %q, %v; want %q", got, err, want)
			}
		})
	}
	await(t, "the value requests to be sent", func() bool { return p.HeldRequests() >= redisstore.RecordLanes })
	calls.Go(func() {
		if _, err := s.Extend(t.Context(), held); err != nil {
			t.Error(err)
		}
	})
	await(t, "only the renewal to join them", func() bool {
		return redisstore.BusyWorkers(s) == 1 && p.HeldRequests() == redisstore.RecordLanes+1
	})
	p.Resume()
	calls.Wait()
}
