//go:build linux

package redisstore_test

import (
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

func TestJobsNeedAnAppendOnlyFile(t *testing.T) {
	volatile := testserver.RedisConfig("appendonly no", "repl-diskless-sync-delay 0")
	check := func(t *testing.T, dsn string, fix func()) {
		open := func(parameters string) quorum.Store {
			return acceptance.MustOpen(t, redisstore.Opener(), dsn+"?name=a"+parameters)
		}
		acceptance.Volatile{Open: open, Setting: "CONFIG SET appendonly yes", Fix: fix}.Run(t)
	}
	persist := func(t *testing.T, nodes ...*testserver.RedisNode) func() {
		return func() {
			for _, n := range nodes {
				mustDo(t, client(t, n.Addr), "config", "set", "appendonly", "yes")
			}
		}
	}
	t.Run("primary with a replica", func(t *testing.T) {
		node := testserver.Redis(t, volatile)
		testserver.Redis(t, testserver.ReplicaOf(node))
		check(t, "redis://"+node.Addr, persist(t, node))
	})
	t.Run("cluster", func(t *testing.T) {
		nodes := testserver.RedisCluster(t, 3, 0, volatile)
		check(t, "redis+cluster://"+nodes[0].Addr, persist(t, nodes...))
	})
}
