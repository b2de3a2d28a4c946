package testbed

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// InLossyBubble is like InBubble, with stores that may lose data.
func InLossyBubble(t *testing.T, n int, f func(t *testing.T, b *Bed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, NewBed(t, n, quorum.Consensus(), memstore.Forgetful())) })
}

// Bed is a test bed: a set of memory stores, each behind a wrapper that can make its calls
// fail, in a synctest bubble, where time passes only while all goroutines wait.
type Bed struct {
	T      *testing.T
	Set    *quorum.CombinedStore
	Spoil  []*storetest.Spoiled // wraps Memory
	Memory []*memstore.Store

	Options []quorum.Option // applied to every Locker

	Mu     sync.Mutex
	Events []quorum.Event
}

// InBubble runs f with a test bed of n stores that respond immediately. The test fails if it leaks
// a goroutine.
func InBubble(t *testing.T, n int, f func(t *testing.T, b *Bed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, NewBed(t, n, quorum.Consensus())) })
}

func NewBed(t *testing.T, n int, s quorum.Strategy, options ...memstore.Option) *Bed {
	t.Helper()
	b := &Bed{T: t}
	var members []quorum.Store
	for i := range n {
		m := memstore.New(string(rune('a'+i)), append(options, memstore.WithClock(clock.Go()))...)
		sp := storetest.Spoil(m)
		sp.Pretend(func(l *quorum.Limits) { l.Lingers = true })
		t.Cleanup(sp.Close)
		b.Memory = append(b.Memory, m)
		b.Spoil = append(b.Spoil, sp)
		members = append(members, sp)
	}
	set := MustCombine(t, s, members...)
	b.Set = set
	return b
}

// Locker creates a Locker that is closed at the end of the test.
func (b *Bed) Locker(options ...quorum.Option) *quorum.Locker {
	b.T.Helper()
	l, err := quorum.New(b.Set, b.withDefaults(options)...)
	if err != nil {
		b.T.Fatal(err)
	}
	b.T.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

func (b *Bed) withDefaults(options []quorum.Option) []quorum.Option {
	return slices.Concat([]quorum.Option{quorum.WithClock(clock.Go()), quorum.Observe(b.observe)}, b.Options, options)
}

func (b *Bed) observe(e quorum.Event) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	if e.Err != nil { // the error must be suitable for a log line
		text := e.Err.Error()
		if e.Store == "" && strings.Contains(text, "\n") || strings.Count(text, "quorum: ") > 1 {
			b.T.Errorf("event %v: %s", e.Kind, text)
		}
	}
	b.Events = append(b.Events, e)
}

// EventsOf returns the events of a kind so far.
func (b *Bed) EventsOf(kind quorum.EventKind) []quorum.Event {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	var out []quorum.Event
	for _, e := range b.Events {
		if e.Kind == kind {
			out = append(out, e)
		}
	}
	return out
}

// Settle waits until calls that are in flight have completed.
func (b *Bed) Settle() {
	synctest.Wait()
	synctest.Sleep(500 * time.Millisecond)
}

// Holders returns the holders of a key in store i.
func (b *Bed) Holders(i int, key string) []quorum.Holder {
	b.T.Helper()
	state, err := b.Memory[i].Inspect(context.Background(), b.Request(key))
	if err != nil {
		b.T.Fatalf("store %d cannot be inspected: %v", i, err)
	}
	return state.Holders
}

// StoresHolding returns how many stores have a holder of a key.
func (b *Bed) StoresHolding(key string) int {
	n := 0
	for i := range b.Memory {
		if len(b.Holders(i, key)) > 0 {
			n++
		}
	}
	return n
}

// CheckEmpty fails the test if a store has a holder of the key.
func (b *Bed) CheckEmpty(key string) {
	b.T.Helper()
	for i := range b.Memory {
		if h := b.Holders(i, key); len(h) > 0 {
			b.T.Errorf("store %d still holds %q for %+v", i, key, h)
		}
	}
}

// Calls returns the total number of calls with the given verbs that the stores have received.
func (b *Bed) Calls(verbs ...storetest.Verb) int {
	n := 0
	for _, sp := range b.Spoil {
		n += len(sp.Log(storetest.Verbs(verbs...)))
	}
	return n
}

// LockerOf creates a Locker for another set of the same stores.
func (b *Bed) LockerOf(set *quorum.CombinedStore, options ...quorum.Option) *quorum.Locker {
	b.T.Helper()
	l, err := quorum.New(set, b.withDefaults(options)...)
	if err != nil {
		b.T.Fatal(err)
	}
	b.T.Cleanup(func() {
		_ = l.Close(b.T.Context())
		time.Sleep(time.Second) // the context is done, so Close has not waited for its releases
	})
	return l
}

// Members returns the bed's stores as members for a set.
func (b *Bed) Members() []quorum.Store {
	var all []quorum.Store
	for _, sp := range b.Spoil {
		all = append(all, sp)
	}
	return all
}

// AllEvents returns every event so far.
func (b *Bed) AllEvents() []quorum.Event {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return slices.Clone(b.Events)
}
