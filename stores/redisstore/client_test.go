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

// withOptions and withoutOptions are wrappers of the application.
type (
	withOptions    struct{ *redis.Client }
	withoutOptions struct{ redis.UniversalClient }
)

// occupy blocks the only connection of each of the pools of c until the test ends.
func occupy(t *testing.T, c *redis.Client, pipelinePool bool) {
	t.Helper()
	taken := c.Conn()
	t.Cleanup(func() { _ = taken.Close() })
	if err := taken.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if !pipelinePool {
		return
	}
	pipe := c.Pipeline()
	pipe.BLPop(t.Context(), 0, "jobs")
	go pipe.Exec(t.Context()) // exits when c is closed
	await(t, "BLPOP to take the pipeline pool", func() bool {
		stats := c.PoolStats().PipelineStats
		return stats.TotalConns == 1 && stats.IdleConns == 0
	})
}

func TestExhaustedPool(t *testing.T) {
	t.Parallel()
	single := func(t *testing.T, pipelinePoolSize int) *redis.Client {
		return redis.NewClient(&redis.Options{
			Addr: testserver.Redis(t).Addr, DB: 3, ReadTimeout: -1, ContextTimeoutEnabled: true, PoolSize: 1, PipelinePoolSize: pipelinePoolSize,
		})
	}
	// Each function returns the application's client, and the client whose pools it exhausts.
	for name, test := range map[string]struct {
		pipelinePool bool
		open         func(*testing.T) (redis.UniversalClient, *redis.Client)
	}{
		"main pool":        {false, func(t *testing.T) (redis.UniversalClient, *redis.Client) { c := single(t, 0); return c, c }},
		"no pipeline pool": {false, func(t *testing.T) (redis.UniversalClient, *redis.Client) { c := single(t, -1); return c, c }},
		"both pools":       {true, func(t *testing.T) (redis.UniversalClient, *redis.Client) { c := single(t, 1); return c, c }},
		"wrapper": {true, func(t *testing.T) (redis.UniversalClient, *redis.Client) {
			c := single(t, 1)
			return withOptions{c}, c
		}},
		"wrapper without Options": {false, func(t *testing.T) (redis.UniversalClient, *redis.Client) {
			c := single(t, 0)
			return withoutOptions{c}, c
		}},
		"Sentinel": {true, func(t *testing.T) (redis.UniversalClient, *redis.Client) {
			primary := testserver.Redis(t)
			testserver.Redis(t, testserver.ReplicaOf(primary))
			admin := client(t, primary.Addr)
			await(t, "the replica", func() bool { return strings.Contains(admin.Info(t.Context(), "replication").Val(), "state=online") })
			c := redis.NewFailoverClient(&redis.FailoverOptions{
				MasterName: "main", SentinelAddrs: []string{testserver.Redis(t, testserver.Sentinel("main", primary, 1, time.Minute)).Addr},
				ReadTimeout: -1, ContextTimeoutEnabled: true, PoolSize: 1, PipelinePoolSize: 1,
			})
			return c, c
		}},
		"Cluster": {true, func(t *testing.T) (redis.UniversalClient, *redis.Client) {
			c := redis.NewClusterClient(&redis.ClusterOptions{
				Addrs:       []string{testserver.RedisCluster(t, 1, 0)[0].Addr},
				ReadTimeout: time.Hour, ContextTimeoutEnabled: true, PoolSize: 1, PipelinePoolSize: 1,
			})
			node, err := c.MasterForKey(t.Context(), "jobs")
			if err != nil {
				t.Fatal(err)
			}
			return c, node
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c, node := test.open(t)
			t.Cleanup(func() { _ = c.Close() })
			s, r := store(t, c), request("k", owner())
			defer s.Close()
			declareNew(t, s)
			mustAcquire(t, s, r)
			occupy(t, node, test.pipelinePool)
			acceptance.MustExtend(t, s, r)
			if _, cluster := c.(*redis.ClusterClient); !cluster {
				redisstore.Idle(s) // the store now tests its connections first
			}
			acceptance.MustExtend(t, s, r)
			mustRelease(t, s, r)
		})
	}
}
