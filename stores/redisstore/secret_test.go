//go:build linux

package redisstore_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
)

// tracer is a hook that records completed commands in the ways that tracing and logging hooks do.
type tracer struct {
	before
	mu    sync.Mutex
	lines []string
}

func (r *tracer) record(cmds ...redis.Cmder) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, cmd := range cmds {
		encoded, _ := json.Marshal(cmd.Args())
		r.lines = append(r.lines, cmd.String(), fmt.Sprint(cmd.Args()), string(encoded))
	}
}

func (r *tracer) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		defer r.record(cmd)
		return next(ctx, cmd)
	}
}

func (r *tracer) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		defer r.record(cmds...)
		return next(ctx, cmds)
	}
}

func TestHooksSeeNoOwnerID(t *testing.T) {
	t.Parallel()
	c := newContest(t)
	own, traced := c.client(redis.Options{}), &tracer{}
	own.AddHook(traced)
	s := store(t, own)

	held, waiter := c.queue(s, "job")
	result := startAcquire(t.Context(), t, s, waiter)
	c.awaitBlocked(1)
	mustRelease(t, c.holder, held)
	if err := result(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Extend(t.Context(), waiter); err != nil {
		t.Fatal(err)
	}
	if state, err := s.Inspect(t.Context(), request("job", quorum.Owner{})); err != nil || len(state.Holders) != 1 {
		t.Fatalf("Inspect = %+v, %v; want one holder", state, err)
	}
	waiter.Entomb = true
	mustRelease(t, s, waiter)

	b := newBatchFixture(t)
	b.r.Owner = waiter.Owner
	b.client.AddHook(traced)
	b.together(func() { mustAcquire(t, b.store, b.named("a")) }, func() { mustAcquire(t, b.store, b.named("b")) })

	traced.mu.Lock()
	defer traced.mu.Unlock()
	for _, line := range traced.lines {
		if contains(line, waiter.Owner.Hex()) {
			t.Errorf("a hook sees the owner ID in %.300q", line)
		}
	}
	for _, want := range []string{"blpop", "{quorum}:vote:job", " a2 "} { // "a2" opens a batch of two acquisitions
		if !contains(strings.Join(traced.lines, "\n"), want) {
			t.Errorf("no traced command contains %q", want)
		}
	}
}
