//go:build linux

package redisstore_test

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

func TestQuarantineAfterClusterFailoverOutlastsAnIsolatedPrimary(t *testing.T) {
	t.Parallel()
	nodes := testserver.RedisCluster(t, 1, 1, testserver.RedisConfig("user limited on >secret ~* &* +@all -config"))
	open := func(addr, user, password string) *redisstore.Store {
		c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, Username: user, Password: password})
		t.Cleanup(func() { _ = c.Close() })
		s := store(t, c, redisstore.Prefix("of-"+user))
		redisstore.FirstPartition(s)
		return s
	}
	// left returns the length of the quarantine that the store's first request starts.
	left := func(s *redisstore.Store) time.Duration {
		t.Helper()
		step, err := s.ReadStep(t.Context(), request("", owner()))
		if err != nil || step.Over {
			t.Fatalf("ReadStep = %+v, %v; want a running quarantine", step, err)
		}
		return step.Left
	}
	if got := left(open(nodes[0].Addr, "", "")); got != maxTTL {
		t.Errorf("without a failover, the quarantine lasts %v, want MaxTTL", got)
	}

	promoted := client(t, nodes[1].Addr)
	mustDo(t, promoted, "config", "set", "cluster-node-timeout", time.Hour.Milliseconds())
	mustDo(t, promoted, "cluster", "failover", "takeover")
	if got, want := left(open(nodes[1].Addr, "", "")), maxTTL+90*time.Minute; got != want {
		t.Errorf("the quarantine lasts %v, want %v", got, want)
	}
	if got, want := left(open(nodes[1].Addr, "limited", "secret")), maxTTL+22500*time.Millisecond; got != want {
		t.Errorf("without CONFIG GET, the quarantine lasts %v, want %v", got, want)
	}
}

func TestIdleClientLengthensTheQuarantineAfterAFailback(t *testing.T) {
	t.Parallel()
	nodes := testserver.RedisCluster(t, 1, 1)
	s := fromDSN(t, "redis+cluster://"+nodes[0].Addr)
	redisstore.FirstPartition(s)
	r := brief("k", owner())
	declareNewFor(t, s, r)
	for _, n := range []*testserver.RedisNode{nodes[1], nodes[0]} {
		mustDo(t, client(t, n.Addr), "cluster", "failover", "takeover")
		awaitReplicas(t, n, 1)
	}
	mustDo(t, client(t, nodes[0].Addr), "config", "set", "cluster-node-timeout", time.Hour.Milliseconds())
	await(t, "a lengthened quarantine", func() bool {
		redisstore.IdleCluster(s)
		step, err := s.ReadStep(t.Context(), r)
		return err == nil && step.Left > time.Hour
	})

	// A rejection includes the extra time too, also after MaxTTL has passed.
	await(t, "the rejection to count down the extra time", func() bool {
		_, err := s.Acquire(t.Context(), r)
		refused, ok := errors.AsType[*quorum.RefusedError](err)
		return ok && time.Hour < refused.Left && refused.Left < 90*time.Minute
	})
}
