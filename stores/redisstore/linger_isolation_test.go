//go:build linux

package redisstore_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// The requests for two keys overlap, so one of them is always blocked when the other ends.
func TestOverlappingHandoversStopEmptyingThePoolAfterAReload(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	const poolSize = 5
	s := c.open("&pool_size=32&min_idle_conns=" + strconv.Itoa(poolSize))
	block := func(key string, blocked int) (finish func()) {
		held, waiter := c.queue(s, key)
		await(t, "the pool to fill", func() bool { return idleConnections(s) >= poolSize })
		result := startAcquire(t.Context(), t, s, waiter)
		c.awaitBlocked(blocked)
		return func() {
			mustRelease(t, c.holder, held)
			if err := result(); err != nil {
				t.Fatal(err)
			}
		}
	}
	finish := block("first", 1)
	redisstore.Demote(s)
	overlap := func(prefix string, handovers int) {
		for i := range handovers {
			next := block(prefix+strconv.Itoa(i), 2)
			finish()
			finish = next
		}
	}
	accepted := func() int {
		n, _ := strconv.Atoi(infoOf(t, c.admin, "Stats", "total_connections_received"))
		return n
	}
	overlap("recovery", 5)
	before := accepted()
	overlap("later", 20)
	if opened := accepted() - before; opened > poolSize {
		t.Errorf("20 handovers long after the reload opened %d connections, want at most %d", opened, poolSize)
	}
	finish()
}

// The two reserved connections stand for a SCAN and for a call of the other worker.
func TestReleaseNeedsNoNewConnectionBesideAScanAndALingeringRequest(t *testing.T) {
	t.Parallel()
	c := newContest(t, testserver.RedisConfig("user locks on >old ~* &* +@all"))
	s := fromDSN(t, "redis://locks:old@"+c.addr+"?read_timeout=1h")
	logIn(t, s)
	own := request("own", owner())
	mustAcquire(t, s, own)
	held, waiter := c.queue(s, "k")
	usual := idleConnections(s)
	result := startAcquire(t.Context(), t, s, waiter)
	c.awaitBlocked(1)
	mustDo(t, c.admin, "acl", "setuser", "locks", "resetpass", ">new")
	giveBack := reserve(t, s, usual-1)
	if err := s.Release(t.Context(), own); err != nil {
		t.Errorf("Release beside %d other calls = %v, want it to use an open connection", usual-1, err)
	}
	giveBack()
	mustRelease(t, c.holder, held)
	_ = result()
}

// FAILOVER pauses the writes of the former primary in the same way.
func TestProbeReturnsNoConnectionToAFormerPrimary(t *testing.T) {
	t.Parallel()
	c, next := newContest(t), newContest(t)
	s, proxy := c.openBehindProxy()
	_, waiter := c.queue(s, "k")
	mustDo(t, c.admin, "client", "pause", 3600000, "write")
	result := startAcquire(t.Context(), t, s, waiter)
	c.awaitBlocked(1)
	proxy.Redirect(next.addr)
	redisstore.Demote(s)
	mustAcquire(t, s, request("moved", owner()))
	mustDo(t, c.admin, "client", "unpause")
	_ = result() // either server may decide the outcome
	want := runID(t, next.admin)
	for range redisstore.MaxWorkers + 1 {
		if runID(t, redisstore.Client(s)) != want {
			t.Fatal("a pooled connection leads to the former primary")
		}
	}
}

func TestLingeringReturnsNoConnectionToAFormerPrimary(t *testing.T) {
	t.Parallel()
	c, next := newContest(t), newContest(t)
	s, proxy := c.openBehindProxy()
	held, waiter := c.queue(s, "k")
	result := startAcquire(t.Context(), t, s, waiter)
	c.awaitBlocked(1)
	proxy.Redirect(next.addr)
	redisstore.Demote(s)
	mustAcquire(t, s, request("moved", owner()))
	mustRelease(t, c.holder, held)
	_ = result() // the former primary decides the outcome
	want := runID(t, next.admin)
	for range redisstore.MaxWorkers + 1 {
		if runID(t, redisstore.Client(s)) != want {
			t.Fatal("a pooled connection leads to the former primary")
		}
	}
}

// openBehindProxy returns a new store that has opened its usual connections.
func (c *contest) openBehindProxy() (*redisstore.Store, *testserver.Proxy) {
	c.t.Helper()
	proxy := testserver.NewProxy(c.t, c.addr)
	proxy.Silence() // so that no request of the warm-up reuses the connection of another
	s, first := fromDSN(c.t, "redis://"+proxy.Addr+"?read_timeout=1h"), request("first", owner())
	first.Limit = time.Hour
	result := startAcquire(c.t.Context(), c.t, s, first)
	await(c.t, "the store to connect", func() bool { return proxy.OpenConnections() > redisstore.MaxWorkers })
	proxy.Resume()
	if err := result(); err != nil {
		c.t.Fatal(err)
	}
	await(c.t, "the connections to be idle", func() bool { return idleConnections(s) > redisstore.MaxWorkers })
	return s, proxy
}

func idleConnections(s *redisstore.Store) int { return int(redisstore.Client(s).PoolStats().IdleConns) }
