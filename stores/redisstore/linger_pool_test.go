//go:build linux

package redisstore_test

import (
	"crypto/tls"
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// open returns a store that owns its client, and whose requests can linger for longer than a test.
func (c *contest) open(parameters string) *redisstore.Store {
	c.t.Helper()
	return fromDSN(c.t, "redis://"+c.addr+"?read_timeout=1h"+parameters)
}

func (c *contest) connections() int {
	c.t.Helper()
	n, err := strconv.Atoi(infoOf(c.t, c.admin, "Clients", "connected_clients"))
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

// blockTwo makes two requests of s wait in the server, until finish hands them their locks.
func (c *contest) blockTwo(s *redisstore.Store) (finish func()) {
	var held [2]quorum.Request
	var results [2]func() error
	for i := range held {
		var waiter quorum.Request
		held[i], waiter = c.queue(s, strconv.Itoa(i))
		results[i] = startAcquire(c.t.Context(), c.t, s, waiter)
		c.awaitBlocked(i + 1)
	}
	return func() {
		for i, result := range results {
			mustRelease(c.t, c.holder, held[i])
			if err := result(); err != nil {
				c.t.Error(err)
			}
		}
	}
}

func TestFastHandoverTakesTwoConnectionsAndGivesThemBack(t *testing.T) {
	for name, newStore := range map[string]func(*contest) (*redisstore.Store, *redis.Client){
		"DSN": func(c *contest) (*redisstore.Store, *redis.Client) { return c.open(""), nil },
		"own client": func(c *contest) (*redisstore.Store, *redis.Client) {
			own := c.client(redis.Options{})
			return store(c.t, own), own
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newContest(t)
			s, own := newStore(c)
			c.wantHandover(s, "first")
			finish := c.blockTwo(s)
			c.wantNoDelay(s, "third")
			during := c.connections()
			finish()
			redisstore.ExpireBlockingConns(s)
			await(t, "two connections to be closed or returned to the pool", func() bool {
				if own == nil {
					return c.connections() <= during-2
				}
				pool := own.PoolStats().PipelineStats
				return pool.IdleConns == pool.TotalConns
			})
			c.wantHandover(s, "afterward")
		})
	}
}

// Tracing hooks report every error but redis.Nil as a failed span.
func TestHealthyServerFailsNoCommand(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own := c.client(redis.Options{})
	own.AddHook(wrapCommands(func(cmds []redis.Cmder, send func() error) error {
		err := send()
		if err != nil && !errors.Is(err, redis.Nil) && cmds[0].Name() != "client" { // CLIENT is go-redis's own handshake
			t.Errorf("%s failed: %v", cmds[0].Name(), err)
		}
		return err
	}))
	s := store(t, own)
	c.blockTwo(s)()
	redisstore.ExpireBlockingConns(s)
	await(t, "the connections to expire", func() bool { return redisstore.IdleBlockingConns(s) == 0 })
	_ = s.Close()
}

func TestLingeringRequestLeavesOpenConnectionsToOtherCalls(t *testing.T) {
	t.Parallel()
	c := newContest(t, testserver.RedisConfig("user locks on >old ~* &* +@all"))
	s := fromDSN(t, "redis://locks:old@"+c.addr+"?read_timeout=1h")
	logIn(t, s)
	held, waiter := c.queue(s, "k")
	result := startAcquire(t.Context(), t, s, waiter)
	c.awaitBlocked(1)
	mustDo(t, c.admin, "acl", "setuser", "locks", "resetpass", ">new")
	for i := range 3 {
		c.wantNoDelay(s, strconv.Itoa(i))
	}
	wantHint(t, s, "cannot open another connection")
	mustRelease(t, s, held)
	if err := result(); err != nil {
		t.Error(err)
	}
}

func TestFastHandoverYieldsToTheConnectionLimit(t *testing.T) {
	for name, free := range map[string]int{"at the limit": 0, "near the limit": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newContest(t)
			s := c.open("")
			idle(t, c.admin, 8)
			held, waiter := c.queue(s, "k")
			limit := c.connections() + free
			mustDo(t, c.admin, "config", "set", "maxclients", limit)
			wantOutcome(t, startAcquire(t.Context(), t, s, waiter)(), quorum.OutcomeContended)
			wantHint(t, s, "connection limit")
			mustRelease(t, s, held)
		})
	}
}

func TestErrorAtTheConnectionLimitNamesIt(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, testserver.RedisTLS(), testserver.RedisConfig("user locks on >secret ~* &* +@all"))
	mustDo(t, client(t, node.Addr), "config", "set", "maxclients", 1)
	secure := openerOptions
	secure.Addr, secure.TLSConfig = node.TLSAddr, &tls.Config{InsecureSkipVerify: true}
	overTLS := redis.NewClient(&secure)
	t.Cleanup(func() { _ = overTLS.Close() })
	for name, s := range map[string]*redisstore.Store{
		"DSN":        fromDSN(t, "redis://"+node.Addr),
		"password":   fromDSN(t, "redis://locks:secret@"+node.Addr),
		"own client": store(t, client(t, node.Addr)),
		"TLS":        store(t, overTLS),
	} {
		_, err := s.Acquire(t.Context(), request("k", owner()))
		wantOutcome(t, err, quorum.OutcomeUndelivered)
		want := "maxclients"
		if name == "DSN" || name == "password" {
			want = "has reached its connection limit; increase maxclients"
		}
		if !contains(err.Error(), want) {
			t.Errorf("%s: Acquire = %v, want it to mention %q", name, err, want)
		}
	}
}

func TestFastHandoverCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	s := c.open("&no_fast_handover=true")
	c.wantNoDelay(s, "k")
	if hint := s.HandoverHint(t.Context()); hint != "" || s.Limits().Lingers {
		t.Errorf("HandoverHint = %q and Lingers = %v, want neither", hint, s.Limits().Lingers)
	}
}

func TestLingeringUsesTheDatabaseOfTheDSN(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	c.holder = c.open("&db=3")
	declareNew(t, c.holder)
	c.wantHandover(c.open("&db=3"), "k")
}

func TestRequestDoesNotAwaitASlowConnection(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own, resume := c.client(redis.Options{}), make(chan struct{})
	defer close(resume)
	own.AddHook(onBLPOP(func(redis.Cmder) { <-resume }))
	s := store(t, own)
	_, waiter := c.queue(s, "k")
	waiter.Linger = time.Millisecond
	wantOutcome(t, startAcquire(t.Context(), t, s, waiter)(), quorum.OutcomeContended)
}

// The hook emulates one that gives pipelines less time than a request lingers.
func TestStoreStopsLingeringIfRequestsTimeOut(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own := c.client(redis.Options{})
	own.AddHook(wrapCommands(func(cmds []redis.Cmder, send func() error) error {
		if !slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Name() == "del" }) {
			return send()
		}
		for _, cmd := range cmds {
			cmd.SetErr(os.ErrDeadlineExceeded)
		}
		return os.ErrDeadlineExceeded
	}))
	s := store(t, own)
	_, waiter := c.queue(s, "k")
	await(t, "the store to stop lingering", func() bool {
		_, _ = s.Acquire(t.Context(), waiter)
		return !s.Limits().Lingers
	})
	wantHint(t, s, "time out")
}

// A server closes a connection that light traffic does not reach, and go-redis does not notice that with TLS.
func TestLightTrafficReachesEveryConnection(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	s := c.open("&client_name=locks&min_idle_conns=3")
	await(t, "requests on three connections", func() bool {
		mustAcquire(t, s, request(owner().Hex(), owner()))
		return len(usedByLocks.FindAllString(c.admin.ClientList(t.Context()).Val(), -1)) >= 3
	})
}

var usedByLocks = regexp.MustCompile(`name=locks .* cmd=evalsha`)

func TestMissingReplyIsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own := c.client(redis.Options{})
	var mute atomic.Bool
	own.AddHook(wrapCommands(func(_ []redis.Cmder, send func() error) error {
		if mute.Load() {
			return nil
		}
		return send()
	}))
	s, held := store(t, own), request("k", owner())
	mustAcquire(t, s, held)
	mute.Store(true)
	_, acquired := s.Acquire(t.Context(), request("other", owner()))
	_, extended := s.Extend(t.Context(), held)
	_, served := s.Serves(t.Context(), held)
	for _, err := range []error{acquired, extended, served, s.Release(t.Context(), held)} {
		wantOutcome(t, err, quorum.OutcomeUnknown)
	}
}
