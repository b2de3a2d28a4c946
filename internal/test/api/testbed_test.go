package api_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/topology"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// programName begins the default label. It ends in .exe on Windows.
var programName = filepath.Base(os.Args[0])

// bed is a test bed: a set of memory stores, each behind a wrapper that can make its calls
// fail, in a synctest bubble, where time passes only while all goroutines wait.
type bed struct {
	t      *testing.T
	set    *quorum.CombinedStore
	spoil  []*storetest.Spoiled // wraps memory
	memory []*memstore.Store

	options []quorum.Option // of every Locker

	mu     sync.Mutex
	events []quorum.Event
}

// inBubble runs f with a test bed of n stores that respond immediately. The test fails if it leaks
// a goroutine.
func inBubble(t *testing.T, n int, f func(t *testing.T, b *bed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, newBed(t, n, quorum.Consensus())) })
}

func newBed(t *testing.T, n int, s quorum.Strategy, options ...memstore.Option) *bed {
	t.Helper()
	b := &bed{t: t}
	var members []quorum.Store
	for i := range n {
		m := memstore.New(string(rune('a'+i)), append(options, memstore.WithClock(clock.Go()))...)
		sp := storetest.Spoil(m)
		sp.Pretend(func(l *quorum.Limits) { l.Lingers = true })
		t.Cleanup(sp.Close)
		b.memory = append(b.memory, m)
		b.spoil = append(b.spoil, sp)
		members = append(members, sp)
	}
	set := mustCombine(t, s, members...)
	b.set = set
	return b
}

// locker makes a Locker that is closed at the end of the test.
func (b *bed) locker(options ...quorum.Option) *quorum.Locker {
	b.t.Helper()
	l, err := quorum.New(b.set, b.withDefaults(options)...)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

func (b *bed) withDefaults(options []quorum.Option) []quorum.Option {
	return slices.Concat([]quorum.Option{quorum.WithClock(clock.Go()), quorum.Observe(b.observe)}, b.options, options)
}

func (b *bed) observe(e quorum.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e.Err != nil { // the error must be suitable for a log line
		text := e.Err.Error()
		if e.Store == "" && strings.Contains(text, "\n") || strings.Count(text, "quorum: ") > 1 {
			b.t.Errorf("event %v: %s", e.Kind, text)
		}
	}
	b.events = append(b.events, e)
}

// eventsOf returns the events of a kind so far.
func (b *bed) eventsOf(kind quorum.EventKind) []quorum.Event {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []quorum.Event
	for _, e := range b.events {
		if e.Kind == kind {
			out = append(out, e)
		}
	}
	return out
}

// queryOrder returns the order in which the stores are queried for a key.
func (b *bed) queryOrder(key string) []int { return queryOrderOf(b.set, key) }

// settle waits until calls that are in flight have ended.
func (b *bed) settle() {
	synctest.Wait()
	time.Sleep(500 * time.Millisecond)
	synctest.Wait()
}

// holders returns the holders of a key in store i.
func (b *bed) holders(i int, key string) []quorum.Holder {
	b.t.Helper()
	state, err := b.memory[i].Inspect(context.Background(), b.request(key))
	if err != nil {
		b.t.Fatalf("store %d cannot be inspected: %v", i, err)
	}
	return state.Holders
}

// storesHolding returns how many stores have a holder of a key.
func (b *bed) storesHolding(key string) int {
	n := 0
	for i := range b.memory {
		if len(b.holders(i, key)) > 0 {
			n++
		}
	}
	return n
}

// checkEmpty fails the test if a store has a holder of the key.
func (b *bed) checkEmpty(key string) {
	b.t.Helper()
	for i := range b.memory {
		if h := b.holders(i, key); len(h) > 0 {
			b.t.Errorf("store %d still holds %q for %+v", i, key, h)
		}
	}
}

// calls returns how many calls of the verbs all stores got together.
func (b *bed) calls(verbs ...storetest.Verb) int {
	n := 0
	for _, sp := range b.spoil {
		n += len(sp.Log(storetest.Verbs(verbs...)))
	}
	return n
}

// must acquires a lock, or fails the test.
func must(t *testing.T, l *quorum.Locker, key string, options ...quorum.Option) *quorum.Lease {
	t.Helper()
	lease, err := l.Acquire(t.Context(), key, options...)
	if err != nil {
		t.Fatalf("acquire %q: %v", key, err)
	}
	return lease
}

// holdAsContender lets another client hold a key for ttl in the given stores.
func (b *bed) holdAsContender(key string, ttl time.Duration, stores ...int) {
	b.t.Helper()
	for _, i := range stores {
		r := b.request(key)
		r.TTL, r.Owner.ID[0], r.Label = ttl, byte(100+i), "a rival"
		if _, err := b.memory[i].Acquire(context.Background(), r); err != nil {
			b.t.Fatalf("the contender did not get %q in store %d: %v", key, i, err)
		}
	}
}

// request returns a request of the bed's set, with the default MaxTTL.
func (b *bed) request(key string) quorum.Request {
	return quorum.Request{
		Key: key, MaxTTL: time.Minute, Set: fingerprintOf(b.set, time.Minute), TTL: time.Second, Limit: time.Second,
	}
}

// within checks how long something took.
func within(t *testing.T, what string, got, low, high time.Duration) {
	t.Helper()
	if got < low || got > high {
		t.Errorf("%s took %v, want %v to %v", what, got, low, high)
	}
}

// jumpingClock is a clock that can jump ahead of the timers, as it does when the machine has
// slept.
type jumpingClock struct {
	start time.Time
	ahead atomic.Int64
}

func (c *jumpingClock) Now() clock.Instant {
	return clock.Instant(time.Since(c.start)).Add(time.Duration(c.ahead.Load()))
}

func (c *jumpingClock) jump(d time.Duration) { c.ahead.Add(int64(d)) }

// grantAll is a store that grants everything and keeps nothing, for tests that measure the
// library alone.
type grantAll struct{ name string }

func (g grantAll) Name() string                                { return g.name }
func (g grantAll) Limits() quorum.Limits                       { return quorum.Limits{Reach: quorum.ReachCluster} }
func (grantAll) Release(context.Context, quorum.Request) error { return nil }

func (grantAll) Acquire(_ context.Context, r quorum.Request) (quorum.Grant, error) {
	return quorum.Grant{Token: max(r.Floor, 1), TTL: r.TTL}, nil
}

func (grantAll) Extend(_ context.Context, r quorum.Request) (quorum.Grant, error) {
	return quorum.Grant{Token: r.Floor, TTL: r.TTL}, nil
}

// lockerOf makes a Locker for another set of the same stores.
func (b *bed) lockerOf(set *quorum.CombinedStore, options ...quorum.Option) *quorum.Locker {
	b.t.Helper()
	l, err := quorum.New(set, b.withDefaults(options)...)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() {
		_ = l.Close(b.t.Context())
		time.Sleep(time.Second) // the context is done, so Close has not waited for its releases
	})
	return l
}

// members returns the bed's stores as members for a set.
func (b *bed) members() []quorum.Store {
	var all []quorum.Store
	for _, sp := range b.spoil {
		all = append(all, sp)
	}
	return all
}

func mustCombine(t testing.TB, s quorum.Strategy, members ...quorum.Store) *quorum.CombinedStore {
	t.Helper()
	set, err := quorum.Combine(s, members...)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func storesNamed(names ...string) []quorum.Store {
	var all []quorum.Store
	for _, n := range names {
		all = append(all, memstore.New(n))
	}
	return all
}

// faultAll injects the same faults for a verb into every store.
func (b *bed) faultAll(verb storetest.Verb, faults ...storetest.Fault) {
	for _, sp := range b.spoil {
		sp.Set(storetest.On(storetest.Verbs(verb), faults...))
	}
}

// allEvents returns every event so far.
func (b *bed) allEvents() []quorum.Event {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.events)
}

// acquireAbove acquires and releases a key, and returns its token, which must be above last.
func (b *bed) acquireAbove(l *quorum.Locker, key string, last int64) int64 {
	b.t.Helper()
	lease := must(b.t, l, key)
	if lease.Token() <= last {
		b.t.Errorf("token %d after %d", lease.Token(), last)
	}
	if err := lease.Release(b.t.Context()); err != nil {
		b.t.Error(err)
	}
	b.settle()
	return lease.Token()
}

// shapeOf rebuilds the structure of a set from its public description. It supports the strategies
// that do not depend on the order of the members. Only the result's hashes are meaningful.
func shapeOf(set *quorum.CombinedStore) *topology.Set {
	var members []topology.Member
	for _, m := range set.Members() {
		member := topology.Member{Name: m.Name()}
		if inner, ok := quorum.As[*quorum.CombinedStore](m); ok {
			member.Set = shapeOf(inner)
		}
		members = append(members, member)
	}
	strategy, _, _ := strings.Cut(set.Name(), "{")
	all := func(votes core.Mask) bool { return votes.Len() == len(members) }
	shape, err := topology.New(topology.Strategy{Stringer: userStrategy{text: strategy}, Met: all}, members)
	if err != nil {
		panic(err)
	}
	return shape
}

// fingerprintOf returns the fingerprint that the clients of a set send.
func fingerprintOf(set *quorum.CombinedStore, maxTTL time.Duration) quorum.Fingerprint {
	return quorum.Fingerprint(shapeOf(set).Fingerprint(maxTTL))
}

// queryOrderOf returns the order in which a set queries its members for a key.
func queryOrderOf(set *quorum.CombinedStore, key string) []int {
	ranking, order := shapeOf(set).Ranking(key), make([]int, len(set.Members()))
	for n := range order {
		order[n] = ranking.At(n)
	}
	return order
}
