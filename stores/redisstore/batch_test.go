package redisstore_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// batchFixture is a server and a store whose calls can be made to share a batch.
type batchFixture struct {
	t      *testing.T
	node   *testserver.RedisNode
	client *redis.Client
	store  *redisstore.Store
	r      quorum.Request
}

func newBatchFixture(t *testing.T) *batchFixture {
	node := testserver.Redis(t)
	c := redis.NewClient(&redis.Options{
		Addr: node.Addr, MaxRetries: -1, ContextTimeoutEnabled: true, DialTimeout: time.Minute, ReadTimeout: time.Minute,
	})
	t.Cleanup(func() { _ = c.Close() })
	b := &batchFixture{t: t, node: node, client: c, store: store(t, c), r: request("", owner())}
	b.r.TTL, b.r.MaxTTL, b.r.Limit = time.Minute, time.Minute, 30*time.Second
	declareNewFor(t, b.store, b.r)
	return b
}

func (b *batchFixture) named(name string) quorum.Request {
	r := b.r
	r.Key = name
	return r
}

// together runs calls in one pipeline.
func (b *batchFixture) together(calls ...func()) {
	b.t.Helper()
	var all sync.WaitGroup
	b.whileWorkersAreBusy(func() {
		for i, call := range calls {
			all.Go(call)
			await(b.t, "a call to be queued", func() bool { return redisstore.WaitingCalls(b.store) >= i+1 })
		}
	})
	all.Wait()
}

// whileWorkersAreBusy blocks all workers by pausing the server until queue returns.
func (b *batchFixture) whileWorkersAreBusy(queue func()) {
	b.t.Helper()
	// A worker that is still finishing an earlier call could take two of the calls below together.
	await(b.t, "the workers to be idle", func() bool { return redisstore.BusyWorkers(b.store) == 0 })
	b.node.Stall()
	var all sync.WaitGroup
	for i := range redisstore.MaxWorkers {
		all.Go(func() { _, _ = b.store.Inspect(b.t.Context(), b.named(fmt.Sprint("worker ", i))) })
		await(b.t, "a worker to be busy", func() bool { return redisstore.BusyWorkers(b.store) == i+1 })
	}
	queue()
	b.node.Resume()
	all.Wait()
}

// Calls that the batch script skips must be resent individually.
func TestBatchCompletesEveryCall(t *testing.T) {
	b := newBatchFixture(t)
	other := b.named("held")
	other.Owner = owner()
	mustAcquire(t, b.store, other)
	mine := b.named("mine")
	first := mustAcquire(t, b.store, mine)
	var mu sync.Mutex // two workers send concurrently
	var sent [][]string
	b.client.AddHook(before(func(names ...string) {
		mu.Lock()
		defer mu.Unlock()
		if names[0] == "evalsha" {
			sent = append(sent, names)
		}
	}))
	var held, released, second error
	var got, again, fresh quorum.Grant
	b.together(
		func() { _, held = b.store.Acquire(t.Context(), b.named("held")) },
		func() { released = b.store.Release(t.Context(), mine) },
		func() { next := mine; next.Owner = owner(); again, _ = b.store.Acquire(t.Context(), next) },
		func() { got, _ = b.store.Extend(t.Context(), other) },
		func() { fresh, _ = b.store.Acquire(t.Context(), b.named("free")) },
		func() { late := b.named("free"); late.Owner = owner(); _, second = b.store.Acquire(t.Context(), late) },
	)
	wantOutcome(t, held, quorum.OutcomeContended)
	wantOutcome(t, second, quorum.OutcomeContended)
	if released != nil || again.Token != first.Token+1 || again.Previous != quorum.PreviousReleased {
		t.Errorf("Release = %v; the next Acquire of the same key = %+v, want token %d", released, again, first.Token+1)
	}
	if got.Token == 0 || fresh.Token == 0 || fresh.Previous != quorum.PreviousUnknown {
		t.Errorf("Extend = %+v, Acquire of a new key = %+v; want both granted", got, fresh)
	}
	trips := sent[redisstore.MaxWorkers:]
	if len(trips) != 2 || len(trips[0]) != 1 || len(trips[1]) != 3 {
		t.Errorf("sent %v, want one batch script, then one script each for the held key and the repeated keys", trips)
	}
}

// Extensions and releases must succeed when memory is full, and a forbidden key must fail only its
// own call.
func TestRejectedCallDoesNotFailItsBatch(t *testing.T) {
	b := newBatchFixture(t)
	mustAcquire(t, b.store, b.named("released"))
	mustAcquire(t, b.store, b.named("extended"))
	check := func(t *testing.T, key, code string) {
		var released, extended, acquired error
		b.together(
			func() { _, acquired = b.store.Acquire(t.Context(), b.named(key)) },
			func() { released = b.store.Release(t.Context(), b.named("released")) },
			func() { _, extended = b.store.Extend(t.Context(), b.named("extended")) },
		)
		if released != nil || extended != nil {
			t.Errorf("Release = %v, Extend = %v; want both to succeed", released, extended)
		}
		wantOutcome(t, acquired, quorum.OutcomeUndelivered)
		if acquired == nil || !contains(unwrapped(acquired).Error(), code+" ") { // Redis 6.2 nests the code in a script error
			t.Errorf("Acquire(%q) = %v, want %s", key, acquired, code)
		}
	}
	t.Run("memory is full", func(t *testing.T) {
		b.config(t, "maxmemory", "1")
		defer b.config(t, "maxmemory", "0")
		check(t, "more", "OOM")
	})
	mustAcquire(t, b.store, b.named("released"))
	t.Run("key denied by ACL", func(t *testing.T) {
		b.acl(t, "~{quorum}:record", "~{quorum}:idle", "~{quorum}:*:released", "~{quorum}:*:extended")
		defer b.acl(t, "~*")
		check(t, "not mine", "NOPERM")
	})
}

// The votes are written before the index fails, so their owners must know to release them.
func TestBatchThatFailsAfterItsWritesHasAnUnknownOutcome(t *testing.T) {
	b := newBatchFixture(t)
	if err := b.client.Set(t.Context(), "{quorum}:idle", "no sorted set", 0).Err(); err != nil {
		t.Fatal(err)
	}
	var first, second error
	b.together(
		func() { _, first = b.store.Acquire(t.Context(), b.named("a")) },
		func() { _, second = b.store.Acquire(t.Context(), b.named("b")) },
	)
	wantOutcome(t, first, quorum.OutcomeUnknown)
	wantOutcome(t, second, quorum.OutcomeUnknown)
}

func TestBatchViolatesNoACLWithoutMSET(t *testing.T) {
	b := newBatchFixture(t)
	if err := b.client.Do(t.Context(), "acl", "setuser", "default", "-mset").Err(); err != nil {
		t.Fatal(err)
	}
	b.together(func() { mustAcquire(t, b.store, b.named("a")) }, func() { mustAcquire(t, b.store, b.named("b")) })
	if violations, err := b.client.ACLLog(t.Context(), 1).Result(); err != nil || len(violations) > 0 {
		t.Errorf("ACL LOG = %v, %v; want no entry", violations, err)
	}
}

func TestBatchMakesTheIdleIndexAHashTable(t *testing.T) {
	b := newBatchFixture(t)
	b.together(func() { mustAcquire(t, b.store, b.named("a")) }, func() { mustAcquire(t, b.store, b.named("b")) })
	if got, err := b.client.ObjectEncoding(t.Context(), "{quorum}:idle").Result(); got != "skiplist" {
		t.Errorf("OBJECT ENCODING = %q, %v; want skiplist", got, err)
	}
}

func (b *batchFixture) config(t *testing.T, name, value string) {
	t.Helper()
	if err := b.client.ConfigSet(t.Context(), name, value).Err(); err != nil {
		t.Fatal(err)
	}
}

// acl restricts the user to the given key patterns.
func (b *batchFixture) acl(t *testing.T, patterns ...string) {
	t.Helper()
	args := []any{"acl", "setuser", "default", "resetkeys"}
	for _, p := range patterns {
		args = append(args, p)
	}
	if err := b.client.Do(t.Context(), args...).Err(); err != nil {
		t.Fatal(err)
	}
}

// unwrapped returns the server's own error.
func unwrapped(err error) error {
	var last redis.Error
	errors.As(err, &last)
	return last
}
