package redisstore_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// before is a client hook that is called before each command or pipeline is sent.
type before func(names ...string)

func (before) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) { return next(ctx, network, addr) }
}

func (b before) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		b(cmd.Name())
		return next(ctx, cmd)
	}
}

func (b before) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		var names []string
		for _, c := range cmds {
			names = append(names, c.Name())
		}
		b(names...)
		return next(ctx, cmds)
	}
}

// The server restarts between reading the run ID and loading the scripts. If the new process
// received them, its loss of votes would go undetected.
func TestScriptsOfPreviousRunAreNotLoaded(t *testing.T) {
	node := testserver.Redis(t)
	c := client(t, node.Addr)
	restarted := false
	c.AddHook(before(func(names ...string) {
		if names[0] == "script" && !restarted {
			restarted = true
			node.Restart()
		}
	}))
	s := store(t, c)
	_, err := s.Acquire(t.Context(), request("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	if !restarted {
		t.Fatal("no scripts were loaded")
	}
	info, err := client(t, node.Addr).InfoMap(t.Context(), "memory").Result()
	if err != nil {
		t.Fatal(err)
	}
	if n := info["Memory"]["number_of_cached_scripts"]; n != "0" {
		t.Errorf("%s scripts of the previous run were loaded into the new process", n)
	}
	_, err = s.Acquire(t.Context(), request("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
}

// oldServer is a hook that makes the server report version 6.2, and records the loaded scripts.
type oldServer struct {
	before
	scripts []string
}

func (o *oldServer) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		for _, c := range cmds {
			switch reply, _ := c.(*redis.StringCmd); c.Name() {
			case "info":
				_, rest, _ := strings.Cut(reply.Val(), "redis_version:")
				version, _, _ := strings.Cut(rest, "\r")
				reply.SetVal(strings.Replace(reply.Val(), "redis_version:"+version, "redis_version:6.2.6", 1))
			case "script":
				o.scripts = append(o.scripts, c.Args()[2].(string))
			}
		}
		return err
	}
}

// Before version 7, the AOF preserves scripts across a restart. They must not hide a possible loss
// of votes.
func TestScriptsOfAnotherProcessAreNotRun(t *testing.T) {
	node := testserver.Redis(t, testserver.RedisConfig("appendonly yes", "appendfsync always"))
	c := client(t, node.Addr)
	old := &oldServer{before: func(...string) {}}
	c.AddHook(old)
	s := store(t, c)
	declareNew(t, s)
	node.Restart()
	admin := client(t, node.Addr)
	for _, text := range old.scripts {
		if err := admin.ScriptLoad(t.Context(), text).Err(); err != nil {
			t.Fatal(err)
		}
	}
	var err error
	await(t, "the client to reconnect", func() bool {
		_, err = s.Acquire(t.Context(), request("k", owner()))
		return quorum.OutcomeOf(err) != quorum.OutcomeUndelivered && quorum.OutcomeOf(err) != quorum.OutcomeUnknown
	})
	wantOutcome(t, err, quorum.OutcomeQuarantined)
}

// TestOneCommandPerOperation counts the commands that are sent once the scripts are
// loaded.
// The package documentation guarantees one script call for each operation.
func TestOneCommandPerOperation(t *testing.T) {
	c := client(t, testserver.Redis(t).Addr)
	s := store(t, c)
	declareNew(t, s)
	r := request("k", owner())
	mustAcquire(t, s, r)
	mustRelease(t, s, r)
	var sent []string
	c.AddHook(before(func(names ...string) { sent = append(sent, names...) }))
	mustAcquire(t, s, r)
	if _, err := s.Extend(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	mustRelease(t, s, r)
	if len(sent) != 3 || sent[0] != "evalsha" || sent[1] != "evalsha" || sent[2] != "evalsha" {
		t.Errorf("acquire, extend and release sent %q, want one evalsha each", sent)
	}
}

// A server rejects clients with a different quorum configuration.
func TestConfigurationMismatchIsRejected(t *testing.T) {
	s := store(t, client(t, testserver.Redis(t).Addr))
	declareNew(t, s)
	mine, foreign := request("k", owner()), request("k", owner())
	foreign.Set = 0xbad
	for range 3 {
		_, err := s.Acquire(t.Context(), foreign)
		wantOutcome(t, err, quorum.OutcomeMismatch)
		mustAcquire(t, s, mine)
		mustRelease(t, s, mine)
	}
}

// The timeout is shorter than connecting and loading scripts. If the load were canceled with its
// call, no call would ever succeed.
func TestScriptLoadOutlivesItsCall(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t)
	declareNew(t, store(t, client(t, node.Addr)))
	p := testserver.NewProxy(t, node.Addr)
	p.DelayFirstResponse(1500 * time.Millisecond)
	s := store(t, client(t, p.Addr))
	acquire := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := s.Acquire(ctx, brief("k", owner()))
		return err
	}
	wantOutcome(t, acquire(), quorum.OutcomeUndelivered)
	await(t, "a call to succeed once the background load completes", func() bool { return acquire() == nil })
}
