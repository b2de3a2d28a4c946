//go:build linux

package redisstore_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// contest is a server on which a client holds locks that others wait for.
type contest struct {
	t      *testing.T
	addr   string
	admin  *redis.Client
	holder *redisstore.Store
}

func newContest(t *testing.T, options ...testserver.RedisOption) *contest {
	t.Helper()
	c := &contest{t: t, addr: testserver.Redis(t, options...).Addr}
	c.admin = client(t, c.addr)
	c.holder = store(t, c.admin)
	declareNew(t, c.holder)
	return c
}

// client returns a client with the given options. By default it neither retries nor times out.
func (c *contest) client(o redis.Options) *redis.Client {
	o.Addr, o.ContextTimeoutEnabled = c.addr, true
	if o.MaxRetries == 0 {
		o.MaxRetries = -1
	}
	if o.ReadTimeout == 0 {
		o.ReadTimeout = time.Hour
	}
	made := redis.NewClient(&o)
	c.t.Cleanup(func() { _ = made.Close() })
	return made
}

// queue acquires a lock, and queues a waiter of s for it. The waiter's request outlasts the test
// unless something ends its delay.
func (c *contest) queue(s *redisstore.Store, key string) (held, waiter quorum.Request) {
	c.t.Helper()
	held, waiter = request(key, owner()), queueRequest(key, owner(), 1)
	mustAcquire(c.t, c.holder, held)
	_, err := s.Acquire(c.t.Context(), waiter)
	wantOutcome(c.t, err, quorum.OutcomeContended)
	waiter.Linger, waiter.Limit = 10*time.Minute, time.Hour
	return held, waiter
}

func (c *contest) awaitBlocked(n int) {
	c.t.Helper()
	await(c.t, strconv.Itoa(n)+" blocked connections", func() bool {
		return infoOf(c.t, c.admin, "Clients", "blocked_clients") == strconv.Itoa(n)
	})
}

// startAcquire sends a request, and returns a function that waits for its result.
func startAcquire(ctx context.Context, t *testing.T, s quorum.Store, r quorum.Request) (result func() error) {
	done := make(chan error, 1)
	go func() { // ends with the request
		_, err := s.Acquire(ctx, r)
		done <- err
	}()
	return func() error {
		t.Helper()
		await(t, "the request to end", func() bool { return len(done) > 0 })
		return <-done
	}
}

// wantHandover checks that a request of s waits in the server and is granted by the release.
func (c *contest) wantHandover(s *redisstore.Store, key string) {
	c.t.Helper()
	held, waiter := c.queue(s, key)
	result := startAcquire(c.t.Context(), c.t, s, waiter)
	c.awaitBlocked(1)
	mustRelease(c.t, c.holder, held)
	if err := result(); err != nil {
		c.t.Fatalf("lingering Acquire = %v, want a grant", err)
	}
}

// wantNoDelay checks that a request of s is rejected without waiting.
func (c *contest) wantNoDelay(s *redisstore.Store, key string) {
	c.t.Helper()
	_, waiter := c.queue(s, key)
	wantOutcome(c.t, startAcquire(c.t.Context(), c.t, s, waiter)(), quorum.OutcomeContended)
}

func TestLingeringKeysExpireAndAreNoLocks(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	s := store(t, c.client(redis.Options{}))
	held, waiter := c.queue(s, "k")
	before, err := s.HighestCounter(t.Context(), held)
	if err != nil {
		t.Fatal(err)
	}
	result := startAcquire(t.Context(), t, s, waiter)
	c.awaitBlocked(1)
	if life := c.admin.PTTL(t.Context(), "{quorum}:armed:"+waiter.Owner.Hex()+":k").Val(); life <= 0 {
		t.Errorf("the armed key has the TTL %v, want it to expire", life)
	}
	if highest, err := s.HighestCounter(t.Context(), held); err != nil || highest != before {
		t.Errorf("HighestCounter = %d, %v; want %d", highest, err, before)
	}
	if keys := c.admin.Keys(t.Context(), "{quorum}:vote:*").Val(); len(keys) != 1 {
		t.Errorf("a listing finds %q, want one lock", keys)
	}
	mustRelease(t, c.holder, held)
	if err := result(); err != nil {
		t.Fatal(err)
	}
	for _, key := range keysOf(t, c.admin) {
		if strings.Contains(key, ":armed:") || strings.Contains(key, ":bell:") {
			t.Errorf("the handover left %s", key)
		}
	}
}

// The waiter's connection is gone, so nothing pops or deletes the list that the release pushes onto.
func TestWakeListOfDisconnectedWaiterExpires(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own := c.client(redis.Options{})
	s := store(t, own)
	held, waiter := c.queue(s, "k")
	result := startAcquire(t.Context(), t, s, waiter)
	c.awaitBlocked(1)
	_ = own.Close()
	wantOutcome(t, result(), quorum.OutcomeUnknown)
	c.awaitBlocked(0)
	mustRelease(t, c.holder, held)
	if life := c.admin.PTTL(t.Context(), "{quorum}:bell:"+waiter.Owner.Hex()+":k").Val(); life == -1 {
		t.Error("the list never expires")
	}
}

func TestLingeringLeavesConnectionsFree(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	shared := c.client(redis.Options{PoolSize: 1, PipelinePoolSize: 4})
	first, second := store(t, shared), store(t, shared)
	held, waiter := c.queue(first, "k")
	result := startAcquire(t.Context(), t, first, waiter)
	c.awaitBlocked(1)
	c.wantNoDelay(first, "same store")
	c.wantNoDelay(second, "other store")
	if _, err := first.Extend(t.Context(), held); err != nil {
		t.Errorf("renewal beside a lingering request: %v", err)
	}
	mustDo(t, shared, "ping")
	mustRelease(t, first, held)
	if err := result(); err != nil {
		t.Fatal(err)
	}
	c.wantHandover(second, "afterward")
}

func TestLingeringYieldsToBusyApplication(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	shared := c.client(redis.Options{PipelinePoolSize: 4})
	s, ended := store(t, shared), make(chan struct{})
	go func() { // ends with the RPUSH, or when the client is closed
		defer close(ended)
		pipe := shared.Pipeline()
		pipe.Do(t.Context(), "blpop", "jobs", 0)
		_, _ = pipe.Exec(t.Context())
	}()
	c.awaitBlocked(1)
	c.wantNoDelay(s, "busy")
	mustDo(t, c.admin, "rpush", "jobs", 1)
	<-ended
	c.wantHandover(s, "idle")
}

// openLimiter allows every command.
type openLimiter struct{}

func (openLimiter) Allow() error       { return nil }
func (openLimiter) ReportResult(error) {}

func TestUnsuitableClientDoesNotLinger(t *testing.T) {
	t.Parallel()
	type wrapper struct{ *redis.Client }
	c := newContest(t)
	for remedy, unsuitable := range map[string]redis.UniversalClient{
		"at least 4":       c.client(redis.Options{PipelinePoolSize: 3}),
		"no pipeline pool": c.client(redis.Options{PoolSize: 50, PipelinePoolSize: -1}),
		"MaxActiveConns":   c.client(redis.Options{MaxActiveConns: 50}),
		"Limiter":          c.client(redis.Options{Limiter: openLimiter{}}),
		"at least 400ms":   c.client(redis.Options{ReadTimeout: 399 * time.Millisecond}),
		"*redis.Client":    wrapper{c.client(redis.Options{})},
	} {
		s := store(t, unsuitable)
		if s.Limits().Lingers {
			t.Errorf("Lingers is set for a client that needs %s", remedy)
		}
		wantHint(t, s, remedy)
	}
	c.wantNoDelay(store(t, c.client(redis.Options{PoolSize: 1, PipelinePoolSize: -1})), "k")
}

func TestLingeringEndsBeforeReadTimeout(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own := c.client(redis.Options{ReadTimeout: 2 * time.Minute})
	var seconds atomic.Value
	own.AddHook(onBLPOP(func(cmd redis.Cmder) { seconds.Store(cmd.Args()[2]) }))
	c.wantHandover(store(t, own), "k")
	if got := seconds.Load(); got != 60.0 {
		t.Errorf("the BLPOP has a timeout of %v s, want half of the read timeout", got)
	}
}

func TestCancellationAndCloseEndLingering(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	s := store(t, c.client(redis.Options{}))
	_, waiter := c.queue(s, "k")
	ctx, cancel := context.WithCancel(t.Context())
	result := startAcquire(ctx, t, s, waiter)
	c.awaitBlocked(1)
	cancel()
	if err := result(); !errors.Is(err, context.Canceled) || quorum.OutcomeOf(err) != quorum.OutcomeUnknown {
		t.Errorf("canceled Acquire = %v, want an unknown outcome", err)
	}
	c.awaitBlocked(0)

	for _, closed := range []*redisstore.Store{s, fromDSN(t, "redis://"+c.addr+"?read_timeout=1h")} {
		_, waiter := c.queue(closed, owner().Hex())
		result := startAcquire(t.Context(), t, closed, waiter)
		c.awaitBlocked(1)
		if err := closed.Close(); err != nil {
			t.Fatal(err)
		}
		if err := result(); err == nil || quorum.OutcomeOf(err) == quorum.OutcomeUndelivered {
			t.Errorf("Acquire during Close = %v, want a rejection or an unknown outcome", err)
		}
		c.awaitBlocked(0)
		await(t, "the requests to end", func() bool { return redisstore.Lingering(closed) == 0 })
	}
	c.wantNoDelay(s, "after Close")
}

// The releasing client publishes the turn without pushing onto the waiter's list.
func TestWaiterPushesIfReleaserCannot(t *testing.T) {
	t.Parallel()
	c := newContest(t, testserver.RedisConfig("user old on >secret ~* &* +@all -rpush -blpop"))
	c.holder = store(t, c.client(redis.Options{Username: "old", Password: "secret"}))
	s := store(t, c.client(redis.Options{}))
	watch(t, s, request("k", owner()))
	c.wantHandover(s, "k")
	if !s.Limits().Lingers {
		t.Errorf("the waiter has stopped lingering: %s", s.HandoverHint(t.Context()))
	}
}

// The server grants the vote, but the response is lost. A retry by go-redis would report only the
// result of the second attempt.
func TestLostResponseToLingeringRequestIsUnknown(t *testing.T) {
	t.Parallel()
	for _, retries := range []int{-1, 3} {
		c := newContest(t)
		proxy := testserver.NewProxy(t, c.addr)
		c.addr = proxy.Addr
		s := store(t, c.client(redis.Options{MaxRetries: retries}))
		held, waiter := c.queue(s, "k")
		result := startAcquire(t.Context(), t, s, waiter)
		c.awaitBlocked(1)
		proxy.Hold(false, true)
		mustRelease(t, c.holder, held)
		await(t, "the grant", func() bool { return contains(c.admin.Get(t.Context(), "{quorum}:vote:k").Val(), waiter.Owner.Hex()) })
		mustDo(t, c.admin, "script", "flush")
		proxy.Cut()
		proxy.Resume()
		wantOutcome(t, result(), quorum.OutcomeUnknown)
		if !s.Limits().Lingers {
			t.Error("one broken connection has stopped the store from lingering")
		}
	}
}

func TestLingeringResumesAfterScriptsAreLost(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	s := store(t, c.client(redis.Options{}))
	c.wantHandover(s, "before")
	_, waiter := c.queue(s, "k")
	waiter.Linger = time.Millisecond
	mustDo(t, c.admin, "script", "flush")
	wantOutcome(t, startAcquire(t.Context(), t, s, waiter)(), quorum.OutcomeContended)
	c.wantHandover(s, "after")
}
