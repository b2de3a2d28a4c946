package simulation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// kvServer holds the items of one store if a run uses package kvstore.
type kvServer struct {
	*memkv.Driver
	replica atomic.Pointer[kvReplica]
}

// kvReplica is a copy that lacks the latest writes.
type kvReplica struct {
	promote func()
	copied  time.Time
}

func newKVServer(c clock.Clock) *kvServer {
	origin, start := time.Now(), c.Now()
	s := &kvServer{Driver: memkv.New(func() time.Time { return origin.Add(c.Now().Sub(start)) })}
	s.replicate()
	return s
}

func (s *kvServer) replicate() { s.replica.Store(&kvReplica{s.Replica(), time.Now()}) }

// lag returns the age of the replica.
func (s *kvServer) lag() time.Duration { return time.Since(s.replica.Load().copied) }

// Restart fails over to the replica, or else loses all items.
func (s *kvServer) Restart(keep bool) {
	if keep {
		s.replica.Load().promote()
	} else {
		s.Wipe()
	}
	s.replicate()
}

// kvLink is the driver of one link. It applies the network faults to each read and write, so a call
// can fail, pause or lose its server between any two of them.
type kvLink struct {
	*link
	server *kvServer
}

type kvPipeline struct{ kvLink }

// connectKV returns the store of a link. Half of all links have a pipeline.
func connectKV(l *link, server *kvServer) *kvstore.Store {
	var d kvstore.Driver = kvLink{l, server}
	if l.random.oneIn(2) {
		d = kvPipeline{kvLink{l, server}}
	}
	return must(kvstore.New(storeName(l.id), d, kvstore.Config{Poll: 20 * time.Millisecond, Clock: l.process.clock}))
}

// Context keys by which a link controls its driver.
type (
	// recordHookKey holds a func() that is called when a write of the store's record is applied.
	recordHookKey struct{}
	// directKey marks the request of an oracle, which takes no time and meets no faults.
	directKey struct{}
)

// throttles reports whether a store that refuses requests for a while does so because of a rate limit.
func (s *simulation) throttles() bool { return s.keyValue && s.on[useThrottling] }

// backoffAfter returns how long clients may go on pausing after a throttling that ends at a time. Earlier
// throttling can prolong the backoff; see the package comment of kvstore.
func backoffAfter(end time.Duration) time.Duration { return min(2*time.Second+end, 15*time.Second) }

// operate performs one read or write.
func operate[T any](ctx context.Context, l kvLink, verb string, apply func() (T, error)) (T, error) {
	if ctx.Value(directKey{}) != nil {
		return apply()
	}
	p, s := l.process, l.process.sim
	p.clock.awaitResume()
	defer p.clock.awaitResume()
	kind := s.timeline.networkFault(p, l.id, s.now())
	total := s.timeline.networkFault(p, l.id, never-1) != "" || s.strict && kind != netSlow // the fault spares no operation
	if kind == netDuplicate || !total && l.random.oneIn(2) {                                // a driver must not repeat a write
		kind = ""
	}
	if kind == netRefuse && s.throttles() && !total {
		time.Sleep(time.Millisecond)
		return *new(T), quorum.Undelivered(kvstore.ErrThrottled)
	}
	delay := time.Microsecond + l.random.upTo(200*time.Microsecond)
	return transmit(ctx, l.link, kind, delay, verb, func(context.Context) (T, error) { return apply() })
}

func (l kvLink) Get(ctx context.Context, keys ...string) (items []kvstore.Item, status kvstore.Status, err error) {
	for _, key := range keys {
		one, err := operate(ctx, l, "Get", func() ([]kvstore.Item, error) {
			one, _, err := l.server.Get(context.Background(), key)
			return one, err
		})
		if err != nil {
			return nil, status, err
		}
		items = append(items, one...)
	}
	status, err = operate(ctx, l, "Status", func() (kvstore.Status, error) {
		_, status, err := l.server.Get(context.Background())
		return status, err
	})
	return items, status, err
}

func (l kvLink) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	s := l.process.sim
	return operate(ctx, l, "Put", func() (string, error) {
		if l.random.oneIn(8) {
			l.server.replicate()
		}
		version, err := l.server.Put(context.Background(), key, value, expect)
		if s.tracing {
			s.tracef("      %v>%s Put %.12s over %.4s: %.4s", l.process, l.Name(), key, expect, version)
		}
		if hook, ok := ctx.Value(recordHookKey{}).(func()); ok && key == "store.record" && expect != "" && version != "" {
			hook()
		}
		// A fault at a random time would rarely fall between a write and its verification.
		if s.provisioned.Load() && l.random.oneIn(200) {
			s.injectFault(nil)
		}
		return version, err
	})
}

func (l kvLink) Delete(ctx context.Context, key, expect string) error {
	_, err := operate(ctx, l, "Delete", func() (struct{}, error) { return struct{}{}, l.server.Delete(context.Background(), key, expect) })
	return err
}

func (l kvLink) List(ctx context.Context, prefix, cursor string) (map[string]kvstore.Item, string, error) {
	type page struct {
		items map[string]kvstore.Item
		next  string
	}
	got, err := operate(ctx, l, "List", func() (got page, err error) {
		got.items, got.next, err = l.server.List(context.Background(), prefix, cursor)
		return got, err
	})
	return got.items, got.next, err
}

func (l kvPipeline) PutGet(ctx context.Context, key string, value []byte, expect string, keys ...string) (string, []kvstore.Item, kvstore.Status, error) {
	version, err := l.Put(ctx, key, value, expect)
	if err != nil {
		return "", nil, kvstore.Status{}, err
	}
	items, status, err := l.Get(ctx, keys...)
	if quorum.OutcomeOf(err) == quorum.OutcomeUndelivered { // but the write was delivered
		err = errInjected
	}
	return version, items, status, err
}
