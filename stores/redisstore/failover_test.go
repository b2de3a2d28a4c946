//go:build linux

package redisstore_test

import (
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

type clientKinds = map[string]func(t *testing.T, addr string) quorum.Store

func fromDSN(t *testing.T, dsn string) *redisstore.Store {
	t.Helper()
	return acceptance.MustOpen(t, redisstore.Opener(), dsn).(*redisstore.Store)
}

func mustDo(t *testing.T, c *redis.Client, args ...any) {
	t.Helper()
	if err := c.Do(t.Context(), args...).Err(); err != nil {
		t.Fatalf("%v: %v", args, err)
	}
}

// replicatedPair is a primary and its replica behind one address.
type replicatedPair struct {
	primary, replica *testserver.RedisNode
	proxy            *testserver.Proxy
}

func newReplicatedPair(t *testing.T) replicatedPair {
	t.Helper()
	noDelay := testserver.RedisConfig("repl-diskless-sync-delay 0")
	primary := testserver.Redis(t, noDelay)
	return replicatedPair{primary, testserver.Redis(t, noDelay, testserver.ReplicaOf(primary)), testserver.NewProxy(t, primary.Addr)}
}

// promote makes the replica a primary and sends new connections to it.
func (p replicatedPair) promote(t *testing.T) {
	t.Helper()
	c := client(t, p.replica.Addr)
	await(t, "replication", func() bool { return c.Exists(t.Context(), "{quorum}:record").Val() == 1 })
	mustDo(t, c, "replicaof", "no", "one")
	p.proxy.Redirect(p.replica.Addr)
}

func (p replicatedPair) swapRoles(t *testing.T) {
	t.Helper()
	p.promote(t)
	host, port, _ := net.SplitHostPort(p.replica.Addr)
	mustDo(t, client(t, p.primary.Addr), "replicaof", host, port)
}

func TestFailoverBehindOneAddress(t *testing.T) {
	t.Parallel()
	for name, failover := range map[string]func(replicatedPair, *testing.T){
		"roles swapped": replicatedPair.swapRoles,
		"primary rejects writes": func(p replicatedPair, t *testing.T) {
			p.promote(t)
			mustDo(t, client(t, p.primary.Addr), "config", "set", "min-replicas-to-write", 1)
		},
		"primary unresponsive": func(p replicatedPair, t *testing.T) {
			p.promote(t)
			p.primary.Stall()
		},
	} {
		t.Run(name, acceptance.Failover{
			Start: func(t *testing.T) (string, func()) {
				pair := newReplicatedPair(t)
				return pair.proxy.Addr, func() { failover(pair, t) }
			},
			Clients: clientKinds{
				"DSN client": func(t *testing.T, addr string) quorum.Store { return fromDSN(t, "redis://"+addr) },
				"user client": func(t *testing.T, addr string) quorum.Store {
					c := redis.NewClient(&redis.Options{Addr: addr})
					t.Cleanup(func() { _ = c.Close() })
					idle(t, c, 8)
					return store(t, c)
				},
			},
		}.Run)
	}
}

func TestFirstRequestAfterFailoverReachesNewPrimary(t *testing.T) {
	t.Parallel()
	pair := newReplicatedPair(t)
	open := func() *redisstore.Store {
		c := client(t, pair.proxy.Addr)
		idle(t, c, 8)
		s := store(t, c)
		if _, err := s.ReadStep(t.Context(), request("", owner())); err != nil {
			t.Fatal(err)
		}
		return s
	}
	acquirer, inspector, reader := open(), open(), open()
	declareNew(t, acquirer)
	watch(t, acquirer, request("k", owner()))
	pair.swapRoles(t)
	promoted := client(t, pair.replica.Addr)
	want := runID(t, promoted)

	if state, err := inspector.Inspect(t.Context(), request("k", owner())); err != nil || state.Server != want {
		t.Errorf("Inspect reached server %q (%v), want %q", state.Server, err, want)
	}
	if step, err := reader.ReadStep(t.Context(), request("", owner())); err != nil || step.Server != want {
		t.Errorf("ReadStep reached server %q (%v), want %q", step.Server, err, want)
	}
	_, err := acquirer.Acquire(t.Context(), request("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	await(t, "the subscription to move to the new primary", func() bool {
		return len(promoted.PubSubChannels(t.Context(), "{quorum}:wake:k").Val()) == 1
	})
}

func TestFailoverLeavesPrimaryThatStaysWritable(t *testing.T) {
	t.Parallel()
	pair := newReplicatedPair(t)
	r := brief("k", owner())
	r.Limit = time.Minute
	server := func(s *redisstore.Store) string {
		step, _ := s.ReadStep(t.Context(), r)
		return step.Server
	}
	sleeper, opened, supplied := fromDSN(t, "redis://"+pair.proxy.Addr), fromDSN(t, "redis://"+pair.proxy.Addr), store(t, client(t, pair.proxy.Addr))
	for _, s := range []*redisstore.Store{sleeper, opened, supplied} {
		await(t, "a connection", func() bool { return server(s) != "" })
	}
	pair.promote(t)
	want := runID(t, client(t, pair.replica.Addr))
	await(t, "active clients to follow the address", func() bool { return server(opened) == want && server(supplied) == want })
	redisstore.Idle(sleeper) // it connected first, so its check is due as well
	if got := server(sleeper); got != want {
		t.Errorf("the first request of an idle client reached server %q, want %q", got, want)
	}
}

func clusterDSN(addrs string) string {
	first, rest, _ := strings.Cut(addrs, ",")
	return "redis+cluster://" + first + "?addr=" + strings.ReplaceAll(rest, ",", "&addr=")
}

func TestFailoverOfUnresponsiveClusterPrimary(t *testing.T) {
	t.Parallel()
	few := func(s *redisstore.Store) *redisstore.Store {
		redisstore.FewPartitions(s)
		return s
	}
	acceptance.Failover{
		Start: func(t *testing.T) (string, func()) {
			nodes := testserver.RedisCluster(t, 3, 1)
			return nodes[0].Addr + "," + nodes[2].Addr + "," + nodes[4].Addr, func() {
				c := clusterClient(t, nodes)
				primary := nodeOf(t, c, nodes, redisstore.Tag(few(store(t, c)), "job"))
				primary.Stall()
				awaitWithout(t, nodes, primary)
			}
		},
		Clients: clientKinds{
			"DSN client": func(t *testing.T, addrs string) quorum.Store { return few(fromDSN(t, clusterDSN(addrs))) },
			"user client": func(t *testing.T, addrs string) quorum.Store {
				c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: strings.Split(addrs, ",")})
				t.Cleanup(func() { _ = c.Close() })
				return few(store(t, c))
			},
		},
	}.Run(t)
}
