//go:build linux

package redisstore_test

import (
	"context"
	"runtime/pprof"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

func TestNewClusterClient(t *testing.T) {
	t.Parallel()
	node := testserver.RedisCluster(t, 1, 0, testserver.RedisConfig("user locks on >secret ~* &* +@all"))[0]
	for name, test := range map[string]func(t *testing.T, addr string){
		"queries a silent seed once":               testSilentSeed,
		"waits for distant seeds":                  testDistantSeeds,
		"queries a seed again after a timeout":     testSeedsThatRecover,
		"queries a seed again after a disconnect":  testSeedThatRestarts,
		"keeps the connections of a canceled call": testCanceledDiscovery,
		"falls back to CLUSTER SLOTS":              testSeedsWithoutShards,
		"reports that all seeds rejected it":       testRejectingSeeds,
		"of the application skips a silent seed":   testSilentSeedOfSuppliedClient,
		"ignores the failed primary of other keys": testFailedPrimaryOfOtherKeys,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, node.Addr)
		})
	}
}

// The test is not parallel, because it replaces the logger of go-redis.
func TestCloseEndsTheQueryOfASilentSeed(t *testing.T) {
	node := testserver.RedisCluster(t, 1, 0)[0]
	log := &printed{}
	redis.SetLogger(log)
	t.Cleanup(logging.Enable)
	first, silent := silentSeed(t, node.Addr), silentSeed(t, node.Addr)
	s := fromDSN(t, clusterDSN(first.Addr+","+silent.Addr)+patient)
	done := make(chan error, 1)
	go func() { done <- redisstore.DiscoverSlots(t.Context(), s) }() // ends with the call
	await(t, "both queries", func() bool { return first.Traffic().RoundTrips > 0 && silent.Traffic().RoundTrips > 0 })
	first.Resume()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	querying := func() bool {
		var stacks strings.Builder
		_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1)
		return strings.Contains(stacks.String(), "(*seedQueries).start")
	}
	if !querying() {
		t.Fatal("the query of the silent seed is not pending")
	}
	_ = s.Close()
	acceptance.Poll(t, redisstore.LoadTimeout*3/4, "the query to end", func() bool { return !querying() })
	if n := log.lines.Load(); n > 0 {
		t.Errorf("go-redis logged %d lines, want none", n)
	}
}

// seedOrders is the number of new clients in a test that depends on go-redis's random order of the seeds.
const seedOrders = 12

// patient keeps the timeouts of a DSN from ending a query.
const patient = "&read_timeout=1h&dial_timeout=1h"

func silentSeed(t *testing.T, addr string) *testserver.Proxy {
	p := testserver.NewProxy(t, addr)
	p.Silence()
	return p
}

func firstCall(t *testing.T, s *redisstore.Store) error {
	r := request("k", owner())
	r.Limit = time.Minute
	_, err := s.Inspect(t.Context(), r)
	return err
}

func mustStart(t *testing.T, s *redisstore.Store) {
	t.Helper()
	if err := firstCall(t, s); err != nil {
		t.Fatal(err)
	}
}

func testSilentSeed(t *testing.T, addr string) {
	for range seedOrders {
		silent := silentSeed(t, addr)
		s := fromDSN(t, clusterDSN(silent.Addr+","+addr)+patient)
		mustStart(t, s)
		if n := silent.Traffic().Connections; n > 1 {
			t.Fatalf("the silent seed got %d connections, want at most one", n)
		}
		watch(t, fromDSN(t, clusterDSN(silent.Addr+","+addr)+patient), request("k", owner()))
	}
}

func testDistantSeeds(t *testing.T, addr string) {
	a, b := testserver.NewProxy(t, addr), testserver.NewProxy(t, addr)
	a.DelayFirstResponse(600 * time.Millisecond)
	b.DelayFirstResponse(600 * time.Millisecond)
	mustStart(t, fromDSN(t, clusterDSN(a.Addr+","+b.Addr+","+b.Addr)+patient))
	if n := max(a.Traffic().Connections, b.Traffic().Connections); n != 1 {
		t.Errorf("a seed got %d connections, want one", n)
	}
}

func testSeedsThatRecover(t *testing.T, addr string) {
	a, b := silentSeed(t, addr), silentSeed(t, addr)
	s, done := fromDSN(t, clusterDSN(a.Addr+","+b.Addr)+"&read_timeout=500ms"), make(chan error, 1)
	go func() { done <- redisstore.DiscoverSlots(t.Context(), s) }() // ends with the call
	await(t, "a second connection", func() bool { return a.Traffic().Connections > 1 })
	a.Resume()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func testSeedThatRestarts(t *testing.T, addr string) {
	a, b := silentSeed(t, addr), silentSeed(t, addr)
	s, done := fromDSN(t, clusterDSN(a.Addr+","+b.Addr)+patient), make(chan error, 1)
	go func() { done <- firstCall(t, s) }() // ends with the call
	await(t, "a request", func() bool { return a.Traffic().RoundTrips > 0 })
	a.Cut()
	a.Resume()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Otherwise calls that are canceled sooner than a handshake takes would never succeed.
func testCanceledDiscovery(t *testing.T, addr string) {
	a, b := silentSeed(t, addr), silentSeed(t, addr)
	s, done := fromDSN(t, clusterDSN(a.Addr+","+b.Addr)+patient+"&pool_size=1&pool_timeout=1h"), make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { done <- redisstore.DiscoverSlots(ctx, s) }() // ends with the call
	await(t, "both queries", func() bool { return a.Traffic().RoundTrips > 0 && b.Traffic().RoundTrips > 0 })
	cancel()
	<-done
	a.Resume()
	mustStart(t, s)
	if n := a.Traffic().Connections; n != 1 {
		t.Errorf("the seed that responded got %d connections, want one", n)
	}
}

func testSeedsWithoutShards(t *testing.T, addr string) {
	mustDo(t, client(t, addr), "acl", "setuser", "locks", "-cluster", "+cluster|slots")
	mustStart(t, fromDSN(t, clusterDSN("locks:secret@"+silentSeed(t, addr).Addr+","+addr)+patient))
}

func testRejectingSeeds(t *testing.T, addr string) {
	s := fromDSN(t, clusterDSN("locks:wrong@"+testserver.NewProxy(t, addr).Addr+","+addr)+patient)
	if err := firstCall(t, s); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("Inspect = %v, want WRONGPASS", err)
	}
}

func testSilentSeedOfSuppliedClient(t *testing.T, addr string) {
	addrs := []string{silentSeed(t, addr).Addr, addr, testserver.NewProxy(t, addr).Addr}
	for range seedOrders {
		c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, ContextTimeoutEnabled: true, ReadTimeout: time.Hour})
		t.Cleanup(func() { _ = c.Close() })
		mustStart(t, store(t, c))
	}
}

func testFailedPrimaryOfOtherKeys(t *testing.T, addr string) {
	shard := func(slot int64, addr, health string) redis.ClusterShard {
		host, text, _ := strings.Cut(addr, ":")
		port, _ := strconv.ParseInt(text, 10, 64)
		return redis.ClusterShard{
			Slots: []redis.SlotRange{{Start: slot, End: slot}},
			Nodes: []redis.Node{{Endpoint: host, Port: port, Role: "master", Health: health}},
		}
	}
	other := testserver.NewProxy(t, addr).Addr
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr, other}})
	t.Cleanup(func() { _ = c.Close() })
	s, admin := store(t, c), client(t, addr)
	shards := fixedShards{
		shard(admin.ClusterKeySlot(t.Context(), "{quorum:0}").Val(), other, "fail"),
		shard(admin.ClusterKeySlot(t.Context(), redisstore.Tag(s, "k")).Val(), addr, "online"),
	}
	c.OnNewNode(func(node *redis.Client) { node.AddHook(shards) })
	mustStart(t, s)
}

// fixedShards is a hook that responds to CLUSTER SHARDS.
type fixedShards []redis.ClusterShard

func (fixedShards) DialHook(next redis.DialHook) redis.DialHook { return next }

func (fixedShards) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (f fixedShards) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if shards, ok := cmd.(*redis.ClusterShardsCmd); ok {
			shards.SetVal(f)
			return nil
		}
		return next(ctx, cmd)
	}
}
