package redisstore_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// watched is a Watch that runs until the test ends or stop is called.
type watched struct {
	wakes chan quorum.Wake
	ended chan error
	stop  context.CancelFunc
}

func watch(t *testing.T, s *redisstore.Store, r quorum.Request) *watched {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	w := &watched{wakes: make(chan quorum.Wake, 100), ended: make(chan error, 1), stop: stop}
	go func() { w.ended <- s.Watch(ctx, r, func(k quorum.Wake) { w.wakes <- k }) }()
	t.Cleanup(func() { stop(); _ = s.Close() })
	w.want(t, quorum.WakeStarted)
	return w
}

func (w *watched) want(t *testing.T, kind quorum.WakeKind) quorum.Wake {
	t.Helper()
	select {
	case k := <-w.wakes:
		if k.Kind != kind {
			t.Fatalf("notification = %+v, want %v", k, kind)
		}
		return k
	case err := <-w.ended:
		t.Fatalf("the watch ended (%v), want %v", err, kind)
	case <-time.After(10 * time.Second):
		t.Fatalf("timed out waiting for a %v notification", kind)
	}
	return quorum.Wake{}
}

// addWaiter makes an Acquire that is rejected and registers a waiter.
func addWaiter(t *testing.T, s *redisstore.Store, key string) {
	t.Helper()
	r := request(key, owner())
	r.Wait = quorum.WaitWatch
	_, err := s.Acquire(t.Context(), r)
	wantOutcome(t, err, quorum.OutcomeContended)
}

// commands returns how often a server was sent a command.
func commands(t *testing.T, c *redis.Client, name string) string {
	t.Helper()
	info, err := c.InfoMap(t.Context(), "commandstats").Result()
	if err != nil {
		t.Fatal(err)
	}
	calls, _, _ := strings.Cut(strings.TrimPrefix(info["Commandstats"]["cmdstat_"+name], "calls="), ",")
	return calls
}

func TestReleasePublishesOnlyForWaiters(t *testing.T) {
	c := client(t, testserver.Redis(t).Addr)
	s := store(t, c)
	declareNew(t, s)
	holder := request("k", owner())
	w := watch(t, s, holder)

	mustAcquire(t, s, holder)
	mustRelease(t, s, holder)
	if n := commands(t, c, "publish"); n != "" {
		t.Errorf("published %s messages without any waiter", n)
	}
	holder = request("k", owner())
	mustAcquire(t, s, holder)
	addWaiter(t, s, "k")
	if _, err := s.Extend(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	mustRelease(t, s, holder)
	w.want(t, quorum.WakeChanged)

	// The woken waiter acquires the lock. The others need not register again.
	next := request("k", owner())
	mustAcquire(t, s, next)
	mustRelease(t, s, next)
	w.want(t, quorum.WakeChanged)

	// Without subscribers, a release publishes nothing.
	w.stop()
	if err := <-w.ended; err != nil {
		t.Fatalf("canceled Watch = %v, want nil", err)
	}
	await(t, "the server to report no subscribers", func() bool {
		return c.PubSubNumSub(t.Context(), "{quorum}:wake:k").Val()["{quorum}:wake:k"] == 0
	})
	for range 2 {
		mustAcquire(t, s, next)
		mustRelease(t, s, next)
	}
	if n := commands(t, c, "publish"); n != "3" {
		t.Errorf("published %s messages, want 3: publishing stops after one message without subscribers", n)
	}
}

func TestWatchNotifiesWhenVoteEnds(t *testing.T) {
	node, clock := stoppedRedis(t)
	s := store(t, client(t, node.Addr))
	declareNew(t, s)
	w := watch(t, s, request("k", owner()))

	first := request("k", owner())
	mustAcquire(t, s, first)
	addWaiter(t, s, "k")
	force := request("k", owner())
	force.Kind = quorum.KindForce
	mustAcquire(t, s, force)
	w.want(t, quorum.WakeChanged)

	clock.Advance(2 * maxTTL) // the expiry is reported once, when a request detects it
	next := request("k", owner())
	mustAcquire(t, s, next)
	w.want(t, quorum.WakeChanged)

	next.Owner.Attempt, next.Kind, next.Mode = 2, quorum.KindConvert, quorum.ModeShared
	mustAcquire(t, s, next)
	w.want(t, quorum.WakeChanged)

	other := request("k", owner())
	other.Mode = quorum.ModeShared
	mustAcquire(t, s, other)
	mustRelease(t, s, other) // one reader of two, so that the last may be promoted
	w.want(t, quorum.WakeChanged)
	mustRelease(t, s, next)
	w.want(t, quorum.WakeChanged)
	select {
	case k := <-w.wakes:
		t.Errorf("unexpected extra notification %+v", k)
	default:
	}
}

// docs/stores/redis.md guarantees one connection for notifications.
func TestWatchesShareOneConnection(t *testing.T) {
	c := client(t, testserver.Redis(t).Addr)
	s := store(t, c)
	declareNew(t, s)
	all := make([]*watched, 20)
	for i := range all {
		key := "k"
		if i%2 == 1 {
			key = "other " + string(rune('a'+i))
		}
		all[i] = watch(t, s, request(key, owner()))
	}
	if n := len(pubsubs(t, c)); n != 1 {
		t.Errorf("%d connections for %d watches", n, len(all))
	}
	holder := request("k", owner())
	mustAcquire(t, s, holder)
	addWaiter(t, s, "k")
	mustRelease(t, s, holder)
	for i, w := range all {
		if i%2 == 0 {
			w.want(t, quorum.WakeChanged)
		}
	}
	for i, w := range all {
		if i%2 == 1 && len(w.wakes) > 0 {
			t.Errorf("the watch of another key received %+v", <-w.wakes)
		}
		w.stop()
	}
	// The connection closes after the last watch, and the next watch opens a new one.
	await(t, "the connection to close", func() bool { return len(pubsubs(t, c)) == 0 })
	watch(t, s, request("k", owner()))
}

func pubsubs(t *testing.T, c *redis.Client) []string {
	t.Helper()
	list, err := c.Do(t.Context(), "client", "list", "type", "pubsub").Text()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(strings.TrimSpace(strings.ReplaceAll(list, " ", "_")))
}

func TestWatchReconnects(t *testing.T) {
	node := testserver.Redis(t)
	c := client(t, node.Addr)
	s := store(t, c)
	declareNew(t, s)
	w := watch(t, s, request("k", owner()))
	if err := c.Do(t.Context(), "client", "kill", "type", "pubsub").Err(); err != nil {
		t.Fatal(err)
	}
	w.want(t, quorum.WakeStarted)
	w.want(t, quorum.WakeChanged) // a change may have been missed
	node.Restart()
	w.want(t, quorum.WakeStarted)
	w.want(t, quorum.WakeChanged)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-w.ended; !errors.Is(err, redis.ErrClosed) {
		t.Errorf("running Watch after Close = %v, want ErrClosed", err)
	}
	if err := s.Watch(t.Context(), request("k", owner()), nil); !errors.Is(err, redis.ErrClosed) {
		t.Errorf("new Watch after Close = %v, want ErrClosed", err)
	}
}

// The server is paused, so the connection stays open but is silent.
func TestWatchDetectsUnresponsiveServer(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t)
	s := store(t, client(t, node.Addr))
	declareNew(t, s)
	w := watch(t, s, request("k", owner()))
	node.Stall()
	await(t, "the client to abandon the connection", func() bool { return redisstore.Interrupted(s) })
	node.Resume()
	w.want(t, quorum.WakeStarted)
	w.want(t, quorum.WakeChanged)
}

func TestWatchReportsDeletedVote(t *testing.T) {
	c := client(t, testserver.Redis(t, testserver.RedisConfig("notify-keyspace-events Kg")).Addr)
	s := store(t, c)
	declareNew(t, s)
	holder := request("k", owner())
	mustAcquire(t, s, holder)
	w := watch(t, s, holder)
	await(t, "the keyspace subscription", func() bool {
		name := "__keyspace@0__:{quorum}:vote:k"
		return c.PubSubNumSub(t.Context(), name).Val()[name] == 1
	})
	if err := c.Del(t.Context(), "{quorum}:vote:k").Err(); err != nil {
		t.Fatal(err)
	}
	w.want(t, quorum.WakeChanged)
	_, err := s.Extend(t.Context(), holder)
	wantOutcome(t, err, quorum.OutcomeNotHeld)
}

// A user without access to keyspace notifications is still notified of releases. A user without
// any channel gets an error.
func TestWatchWithFewPermissions(t *testing.T) {
	node := testserver.Redis(t, testserver.RedisConfig(
		"user some on >secret resetchannels &{quorum}:wake:* ~{quorum}:* +@all",
		"user none on >secret resetchannels ~{quorum}:* +@all"))
	as := func(user string) *redisstore.Store {
		c := redis.NewClient(&redis.Options{
			Addr: node.Addr, Username: user, Password: "secret", MaxRetries: -1, ContextTimeoutEnabled: true,
		})
		t.Cleanup(func() { _ = c.Close() })
		return store(t, c)
	}
	some, none := as("some"), as("none")
	declareNew(t, some)
	w := watch(t, some, request("k", owner()))
	for _, s := range []*redisstore.Store{some, none} {
		holder := request("k", owner())
		mustAcquire(t, s, holder)
		addWaiter(t, s, "k")
		mustRelease(t, s, holder) // a release works even if the message is not allowed
	}
	w.want(t, quorum.WakeChanged)
	err := none.Watch(t.Context(), request("k", owner()), func(quorum.Wake) {})
	if err == nil || !strings.Contains(err.Error(), "NOPERM") {
		t.Errorf("Watch without channel permissions = %v, want NOPERM", err)
	}
}

// A watching holder must be notified when its vote is forcibly removed, even if there are no waiters.
func TestHolderIsNotifiedOfForce(t *testing.T) {
	b := newBatchFixture(t)
	w := watch(t, b.store, b.named("k"))
	mustAcquire(t, b.store, b.named("k"))
	force := b.named("k")
	force.Owner, force.Kind = owner(), quorum.KindForce
	mustAcquire(t, b.store, force)
	select {
	case wake := <-w.wakes:
		if wake.Kind != quorum.WakeChanged {
			t.Errorf("notification = %v, want WakeChanged", wake)
		}
	case <-time.After(20 * time.Second):
		t.Error("the holder was not notified")
	}
}
