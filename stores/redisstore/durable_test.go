//go:build linux

package redisstore_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

var syncedAOF = testserver.RedisConfig("appendonly yes", "appendfsync always")

func durableStore(t *testing.T, node *testserver.RedisNode) *redisstore.Store {
	t.Helper()
	return fromDSN(t, "redis://"+node.Addr+"?durable=true&read_timeout=1m")
}

func TestDurableServerVotesAfterEveryCrash(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, syncedAOF)
	open := func() *quorum.Locker {
		return acceptance.Locker(t, durableStore(t, node), quorum.TTL(time.Hour), quorum.MaxTTL(time.Hour), quorum.CallLimit(20*time.Second))
	}
	running := open()
	if err := running.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	held, token := acquire(t, running, "held"), cycle(t, running, "free")
	var slowest time.Duration
	for i := range 10 {
		node.Restart()
		start := time.Now()
		first := running
		if i%2 == 1 {
			first = open()
		}
		next := cycle(t, first, "free")
		slowest = max(slowest, time.Since(start))
		if next <= token {
			t.Errorf("fencing token %d is not above %d", next, token)
		}
		token = next
		acceptance.Held(t, open(), "held", "after a crash")
		if err := held.Extend(t.Context(), time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("slowest acquisition after a restart: %v", slowest)
}

func TestDurableServerKeepsValuesComplete(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, syncedAOF)
	s, r := durableStore(t, node), request("k", owner())
	declareNew(t, s)
	r.Keep = time.Hour
	for _, put := range []string{"done", ""} {
		if got, complete, err := s.SwapValue(t.Context(), r, "", put); err != nil || got != "done" || !complete {
			t.Fatalf("SwapValue = %q, %v, %v", got, complete, err)
		}
		node.Restart()
	}
}

func TestDurableServerRestoredFromBackupIncreasesTokens(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, syncedAOF)
	s := durableStore(t, node)
	declareNew(t, s)
	backup := node.CopyDisk()
	before := mustAcquire(t, s, request("k", owner())).Token
	node.RestartFrom(backup)
	if after := mustAcquire(t, durableStore(t, node), request("k", owner())).Token; after <= before {
		t.Errorf("fencing token %d is not above %d", after, before)
	}
}

func TestDurableServerIsQuarantinedIfVotesMayBeLost(t *testing.T) {
	t.Parallel()
	type scenario = func(*testing.T, *testserver.RedisNode)
	contact := func(t *testing.T, s *redisstore.Store) *redisstore.Store {
		if _, err := s.ReadStep(t.Context(), request("", owner())); err != nil {
			t.Fatal(err)
		}
		return s
	}
	previousRun := func(advice string, command ...any) scenario {
		return func(t *testing.T, node *testserver.RedisNode) {
			mustDo(t, client(t, node.Addr), command...)
			wantAdvice(t, contact(t, durableStore(t, node)), advice)
			node.Restart()
		}
	}
	for name, run := range map[string]scenario{
		"empty disk":        func(_ *testing.T, node *testserver.RedisNode) { node.RestartEmpty() },
		"everysec":          previousRun(`appendfsync is "everysec"`, "config", "set", "appendfsync", "everysec"),
		"unsynced rewrites": previousRun("no-appendfsync-on-rewrite", "config", "set", "no-appendfsync-on-rewrite", "yes"),
		"CONFIG denied":     previousRun("CONFIG GET", "acl", "setuser", "default", "-config"),
		"replica": func(t *testing.T, node *testserver.RedisNode) {
			testserver.Redis(t, testserver.ReplicaOf(node))
			c := client(t, node.Addr)
			await(t, "replication", func() bool { return contains(c.Info(t.Context(), "replication").Val(), "connected_slaves:1") })
			previousRun("replication", "ping")(t, node)
		},
		"marker deleted after a restore": func(t *testing.T, node *testserver.RedisNode) {
			node.RestartFrom(node.CopyDisk())
			mustDo(t, client(t, node.Addr), "del", "{quorum}:durable")
		},
		"restart during a quarantine": func(t *testing.T, node *testserver.RedisNode) {
			node.Restart()
			contact(t, fromDSN(t, "redis://"+node.Addr)) // without the option
			contact(t, durableStore(t, node))
			node.Restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			node := testserver.Redis(t, syncedAOF)
			declareNew(t, durableStore(t, node))
			run(t, node)
			_, err := durableStore(t, node).Acquire(t.Context(), request("k", owner()))
			wantOutcome(t, err, quorum.OutcomeQuarantined)
		})
	}
}

func TestDurableRejectsClusterAndSentinel(t *testing.T) {
	for _, dsn := range []string{"redis+cluster://h?durable=true", "redis+sentinel://h/main?durable=true"} {
		if _, err := quorum.Open(t.Context(), []string{dsn}, redisstore.Opener()); !errors.Is(err, quorum.ErrInvalidOption) || !contains(err.Error(), "single server") {
			t.Errorf("%s: %v, want ErrInvalidOption", dsn, err)
		}
	}
}
