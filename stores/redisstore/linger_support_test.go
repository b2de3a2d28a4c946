//go:build linux

package redisstore_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// aroundPipeline is a client hook that wraps every pipeline.
type aroundPipeline struct {
	before
	around func(cmds []redis.Cmder, send func() error) error
}

func (a aroundPipeline) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return a.around(cmds, func() error { return next(ctx, cmds) })
	}
}

// aroundCommands is like aroundPipeline, but also wraps single commands.
type aroundCommands struct{ aroundPipeline }

func (a aroundCommands) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return a.around([]redis.Cmder{cmd}, func() error { return next(ctx, cmd) })
	}
}

func wrapCommands(around func(cmds []redis.Cmder, send func() error) error) redis.Hook {
	return aroundCommands{aroundPipeline{func(...string) {}, around}}
}

func isBLPOP(cmd redis.Cmder) bool { return cmd.Name() == "blpop" }

// onBLPOP returns a hook that calls f before a BLPOP is sent.
func onBLPOP(f func(redis.Cmder)) redis.Hook {
	return aroundPipeline{func(...string) {}, func(cmds []redis.Cmder, send func() error) error {
		if i := slices.IndexFunc(cmds, isBLPOP); i >= 0 {
			f(cmds[i])
		}
		return send()
	}}
}

// nonblockingConn is a connection to a proxy that disconnects on BLPOP, as twemproxy does.
type nonblockingConn struct {
	net.Conn
	closed bool
}

func (c *nonblockingConn) Write(b []byte) (int, error) {
	if c.closed = c.closed || bytes.Contains(b, []byte("blpop")); c.closed {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *nonblockingConn) Read(b []byte) (int, error) {
	if c.closed {
		return 0, io.EOF
	}
	return c.Conn.Read(b)
}

func dialNonblocking(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &nonblockingConn{Conn: conn}, nil
}

func wantHint(t *testing.T, s *redisstore.Store, text string) {
	t.Helper()
	if hint := s.HandoverHint(t.Context()); !strings.Contains(hint, text) {
		t.Errorf("HandoverHint = %q, want it to mention %q", hint, text)
	}
}

func TestStoreStopsLingeringWhereItCannotWork(t *testing.T) {
	t.Parallel()
	user := redis.Options{Username: "locks", Password: "secret"}
	for name, test := range map[string]struct {
		config     string
		options    redis.Options
		badTimeout bool // the server cannot parse the timeout, as before version 6
		hint       string
	}{
		"BLPOP denied":        {config: "user locks on >secret ~* &* +@all -blpop", options: user, hint: "+blpop +rpush"},
		"RPUSH denied":        {config: "user locks on >secret ~* &* +@all -rpush", options: user, hint: "+blpop +rpush"},
		"BLPOP unknown":       {config: `rename-command BLPOP ""`, hint: "rejects BLPOP"},
		"RPUSH unknown":       {config: `rename-command RPUSH ""`, hint: "rejects BLPOP or RPUSH"},
		"fractional timeout":  {badTimeout: true, hint: "Redis 6.2"},
		"disconnecting proxy": {options: redis.Options{Dialer: dialNonblocking}, hint: "rejects BLPOP"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newContest(t, testserver.RedisConfig(test.config))
			own := c.client(test.options)
			var sent atomic.Int32
			own.AddHook(onBLPOP(func(cmd redis.Cmder) {
				sent.Add(1)
				if test.badTimeout {
					cmd.Args()[2] = "0,01"
				}
			}))
			s := store(t, own)
			c.wantNoDelay(s, "first")
			wantHint(t, s, test.hint)
			probes := sent.Load()
			c.wantNoDelay(s, "second")
			if sent.Load() != probes || s.Limits().Lingers {
				t.Error("the store keeps trying")
			}
		})
	}
}

func TestLingeringFollowsChangedPermissions(t *testing.T) {
	t.Parallel()
	c := newContest(t, testserver.RedisConfig("user locks on >secret ~* &* +@all"))
	s := store(t, c.client(redis.Options{Username: "locks", Password: "secret"}))
	c.wantHandover(s, "allowed")
	mustDo(t, c.admin, "acl", "setuser", "locks", "-blpop")
	c.wantNoDelay(s, "revoked")
	c.wantNoDelay(s, "probed")
	wantHint(t, s, "+blpop")
	mustDo(t, c.admin, "acl", "setuser", "locks", "+blpop")
	redisstore.EndLingerPause(s)
	c.wantHandover(s, "allowed again")
	if hint := s.HandoverHint(t.Context()); hint != "" {
		t.Errorf("HandoverHint = %q after the permission was granted", hint)
	}
}

// The hook sends one request at a time, like a proxy with a single connection to the server.
func TestStoreStopsLingeringBehindMultiplexingProxy(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own := c.client(redis.Options{})
	s := store(t, own)
	_, waiter := c.queue(s, "k")
	var upstream sync.Mutex
	own.AddHook(wrapCommands(func(cmds []redis.Cmder, send func() error) error {
		if cmds[0].Name() == "evalsha" { // the handshake of a new connection is nested
			upstream.Lock()
			defer upstream.Unlock()
		}
		return send()
	}))
	await(t, "the store to stop lingering", func() bool {
		waiter.Owner = owner() // a late push would end the next request of the same owner
		for _, linger := range []time.Duration{0, 10 * time.Millisecond} {
			waiter.Linger = linger
			_, err := s.Acquire(t.Context(), waiter)
			wantOutcome(t, err, quorum.OutcomeContended)
		}
		return !s.Limits().Lingers
	})
	wantHint(t, s, "multiplexing proxy")
}

// quorum doctor never waits for a lock, so no request finds the cause.
func TestHandoverHintProbesTheServer(t *testing.T) {
	t.Parallel()
	c := newContest(t, withoutCommand("BLPOP"))
	s := store(t, c.client(redis.Options{}))
	mustAcquire(t, s, request("k", owner()))
	wantHint(t, s, "rejects BLPOP")
}

// The BLPOP of a probe times out if the server stalls until the list has expired.
func TestStalledProbeCausesNoPause(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own := c.client(redis.Options{})
	var once sync.Once
	own.AddHook(onBLPOP(func(cmd redis.Cmder) { once.Do(func() { cmd.Args()[1] = "expired" }) }))
	s := store(t, own)
	c.wantNoDelay(s, "stalled")
	if !s.Limits().Lingers {
		t.Fatal("the store has stopped lingering")
	}
	c.wantHandover(s, "afterward")
}

// An application takes any advice for a risk to its locks.
func TestMissingFastHandoverIsNoAdvice(t *testing.T) {
	t.Parallel()
	c := newContest(t, withoutCommand("BLPOP"))
	s := store(t, c.client(redis.Options{}))
	c.wantNoDelay(s, "k")
	if advice := s.Advice(); len(advice) != 0 {
		t.Errorf("Advice = %q, want none", advice)
	}
}

// A second round trip would make a slow server miss the call's timeout and appear unwritable.
func TestWriteProbeDoesNotProbeLingering(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own := c.client(redis.Options{})
	own.AddHook(onBLPOP(func(redis.Cmder) { t.Error("the write probe sent a BLPOP") }))
	mustAcquire(t, store(t, own), request(writeprobe.Key, owner()))
}
