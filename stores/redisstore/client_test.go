package redisstore_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

func TestNewRejectsUnsupportedClients(t *testing.T) {
	addrs := []string{testserver.RefusingAddr(t)}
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
