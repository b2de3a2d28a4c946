package redisstore_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

func TestNewRejectsUnsupportedClients(t *testing.T) {
	addrs := []string{testserver.RefusingAddr(t)}
	if _, err := redisstore.New("a", new(redis.MultiDBClient)); !errors.Is(err, quorum.ErrUnsupported) {
		t.Errorf("New with a MultiDBClient = %v, want ErrUnsupported", err)
	}
	for name, test := range map[string]struct {
		client      redis.UniversalClient
		alternative string
	}{
		"Ring": {redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": addrs[0]}}), "redis.NewClient"},
		"FailoverClusterClient": {
			redis.NewFailoverClusterClient(&redis.FailoverOptions{MasterName: "main", SentinelAddrs: addrs}), "redis.NewFailoverClient",
		},
		"UniversalClient that routes reads": {
			redis.NewUniversalClient(&redis.UniversalOptions{MasterName: "main", Addrs: addrs, RouteByLatency: true}), "without RouteByLatency",
		},
	} {
		_, err := redisstore.New("a", test.client)
		if !errors.Is(err, quorum.ErrUnsupported) || !strings.Contains(err.Error(), test.alternative) {
			t.Errorf("New with a %s = %v, want ErrUnsupported that mentions %q", name, err, test.alternative)
		}
		_ = test.client.Close()
	}
}

// slotsOn returns the options of a cluster client whose slots are all on one node.
func slotsOn(addr string) *redis.ClusterOptions {
	return &redis.ClusterOptions{
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: addr}}}}, nil
		},
		// go-redis drops the host of a loopback address that ClusterSlots returns.
		Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	}
}

func TestClusterClientWithCustomSlotsWorksOnACluster(t *testing.T) {
	t.Parallel()
	c := redis.NewClusterClient(slotsOn(testserver.RedisCluster(t, 1, 0)[0].Addr))
	t.Cleanup(func() { _ = c.Close() })
	s := store(t, c)
	declareNew(t, s)
	mustAcquire(t, s, request("k", owner()))
}

func TestClusterClientOnStandaloneServerIsUnsupported(t *testing.T) {
	t.Parallel()
	addr := testserver.Redis(t).Addr
	for _, options := range []*redis.ClusterOptions{{Addrs: []string{addr}}, slotsOn(addr)} {
		c := redis.NewClusterClient(options)
		_, err := store(t, c).Acquire(t.Context(), request("k", owner()))
		if !errors.Is(err, quorum.ErrUnsupported) || !strings.Contains(err.Error(), "redis.NewClient") {
			t.Errorf("Acquire = %v, want ErrUnsupported that mentions redis.NewClient", err)
		}
		_ = c.Close()
	}
}

func TestAutoPipelinerLocks(t *testing.T) {
	t.Parallel()
	pipeliner, err := client(t, testserver.Redis(t).Addr).AutoPipeline()
	if err != nil {
		t.Fatal(err)
	}
	s, err := redisstore.New("a", pipeliner)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	locks, err := quorum.New(s, quorum.TTL(time.Minute), quorum.CallLimit(15*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(context.Background())
	if err := locks.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		lease, err := locks.TryAcquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := locks.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("TryAcquire of a held lock = %v, want ErrHeld", err)
		}
		if err := errors.Join(lease.Extend(t.Context(), time.Minute), lease.Release(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
}

func TestExhaustedPool(t *testing.T) {
	t.Parallel()
	// exhausted returns a store whose client's only connection is taken once hold has returned.
	exhausted := func(t *testing.T, pipelinePool int, hold func(*redisstore.Store)) *redisstore.Store {
		c := redis.NewClient(&redis.Options{
			Addr: testserver.Redis(t).Addr, MaxRetries: -1, ContextTimeoutEnabled: true, PoolSize: 1, PipelinePoolSize: pipelinePool,
		})
		t.Cleanup(func() { _ = c.Close() })
		s := store(t, c)
		declareNew(t, s)
		hold(s)
		taken := c.Conn()
		t.Cleanup(func() { _ = taken.Close() })
		if err := taken.Ping(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		return s
	}
	r := request("k", owner())
	t.Run("keeps the lock", func(t *testing.T) {
		s := exhausted(t, 0, func(s *redisstore.Store) { mustAcquire(t, s, r) })
		acceptance.MustExtend(t, s, r)
		redisstore.Idle(s) // the store now tests its connections first
		acceptance.MustExtend(t, s, r)
		mustRelease(t, s, r)
	})
	t.Run("is named without a pipeline pool", func(t *testing.T) {
		s := exhausted(t, -1, func(s *redisstore.Store) { mustAcquire(t, s, r) })
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := s.Extend(ctx, r); err == nil || !strings.Contains(err.Error(), "pool is exhausted") {
			t.Errorf("Extend = %v, want an error that names the exhausted pool", err)
		}
	})
}
