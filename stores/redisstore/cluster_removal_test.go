//go:build linux

package redisstore_test

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// clusterKinds has a constructor for each kind of cluster store. The stores have one partition.
var clusterKinds = map[string]func(t *testing.T, seeds ...string) *redisstore.Store{
	"DSN": func(t *testing.T, seeds ...string) *redisstore.Store {
		s := fromDSN(t, clusterDSN(strings.Join(seeds, ","))+patient)
		redisstore.FirstPartition(s)
		return s
	},
	"application's client": func(t *testing.T, seeds ...string) *redisstore.Store {
		c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds, ContextTimeoutEnabled: true})
		t.Cleanup(func() { _ = c.Close() })
		s := store(t, c)
		redisstore.FirstPartition(s)
		return s
	},
}

func TestRemovedReplicaCostsNoCall(t *testing.T) {
	t.Parallel()
	nodes := testserver.RedisCluster(t, 1, 1)
	primary, replica := nodes[0].Addr, nodes[1].Addr
	r := request("k", owner())
	first := clusterKinds["DSN"](t, primary, replica)
	declareNew(t, first)
	mustAcquire(t, first, r)
	// redis-cli --cluster del-node sends these commands, and leaves the node running.
	mustDo(t, client(t, primary), "cluster", "forget", client(t, replica).ClusterMyID(t.Context()).Val())
	mustDo(t, client(t, replica), "cluster", "reset", "soft")

	for kind, open := range clusterKinds {
		for name, call := range map[string]func(t *testing.T, s *redisstore.Store){
			"renews":  func(t *testing.T, s *redisstore.Store) { acceptance.MustExtend(t, s, r) },
			"watches": func(t *testing.T, s *redisstore.Store) { watch(t, s, r) },
			"lists": func(t *testing.T, s *redisstore.Store) {
				if page, err := s.List(t.Context(), r, ""); err != nil || len(page.Names) != 1 {
					t.Fatalf("List = %v, %v, want the held lock", page, err)
				}
			},
			"finds the highest counter": func(t *testing.T, s *redisstore.Store) {
				if n, err := s.HighestCounter(t.Context(), r); err != nil || n == 0 {
					t.Fatalf("HighestCounter = %d, %v, want the counter of the held lock", n, err)
				}
			},
		} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				for range seedOrders {
					call(t, withEmptyMap(t, func() *redisstore.Store { return open(t, primary, replica) }))
				}
			})
		}
		t.Run(kind+"/starts with the node among its seeds", func(t *testing.T) {
			for range seedOrders {
				mustStart(t, open(t, primary, replica))
			}
		})
		t.Run(kind+"/starts although the node responds first", func(t *testing.T) {
			distant := testserver.NewProxy(t, primary)
			distant.DelayFirstResponse(150 * time.Millisecond)
			mustStart(t, open(t, distant.Addr, replica))
		})
		t.Run(kind+"/reports that its seeds have no slots", func(t *testing.T) {
			if err := firstCall(t, open(t, replica, replica)); err == nil || !strings.Contains(err.Error(), "removed from its cluster") {
				t.Errorf("Inspect = %v, want an error that suggests a removed node", err)
			}
		})
	}
}

// withEmptyMap returns a store in the state of a running one whose periodic reload has picked the removed node.
func withEmptyMap(t *testing.T, open func() *redisstore.Store) (s *redisstore.Store) {
	t.Helper()
	await(t, "a client to load the empty slot map", func() bool {
		s = open()
		redisstore.SkipDiscovery(s)
		_, err := redisstore.ClusterClient(s).MasterForKey(t.Context(), "k")
		return err != nil
	})
	return s
}
