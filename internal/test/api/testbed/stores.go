package testbed

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// AsyncStore is a memory store that completes calls from another goroutine, like a network client.
type AsyncStore struct {
	*memstore.Store
	Begun atomic.Int64
	Asked atomic.Int64 // calls of the synchronous methods, except those made by Begin
	Start func(c *quorum.Call, carry func()) bool
}

func (s *AsyncStore) Begin(c *quorum.Call) bool {
	s.Begun.Add(1)
	return s.Start(c, func() { s.Carry(c) })
}

func (s *AsyncStore) Carry(c *quorum.Call) {
	switch c.Verb {
	case quorum.VerbAcquire:
		c.End(s.Store.Acquire(c.Context(), c.Request))
	case quorum.VerbExtend:
		c.End(s.Store.Extend(c.Context(), c.Request))
	default:
		c.End(quorum.Grant{}, s.Store.Release(c.Context(), c.Request))
	}
}

func (s *AsyncStore) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	s.Asked.Add(1)
	return s.Store.Acquire(ctx, r)
}

func (s *AsyncStore) Release(ctx context.Context, r quorum.Request) error {
	s.Asked.Add(1)
	return s.Store.Release(ctx, r)
}

// UserStrategy is a custom strategy.
type UserStrategy struct {
	Text string
	Rule func(v quorum.Votes, n int) bool
}

func (r UserStrategy) String() string { return r.Text }

func (r UserStrategy) Met(v quorum.Votes, n int) bool { return r.Rule(v, n) }

// Alias is a store's server under a second name. Only the server's responses show that it is a duplicate.
type Alias struct {
	*memstore.Store
	As string
}

func (a *Alias) Name() string { return a.As }

// PlainStore hides the optional interfaces of a store.
type PlainStore struct{ quorum.Store }

// FileLike returns a durable store whose record can be deleted externally, like a file.
func FileLike(memory *memstore.Store) quorum.Store {
	s := storetest.Spoil(memory)
	s.Pretend(func(l *quorum.Limits) { l.Forgets, l.Reach = false, quorum.ReachHost })
	return s
}

// slowStore is a memory store that delays its responses and counts the calls in flight. It hides
// the optional interfaces.
type slowStore struct {
	quorum.Store
	Takes atomic.Int64 // nanoseconds per call
	Under atomic.Int64
	most  atomic.Int64
	Stuck atomic.Bool // new calls hang
}

func (b *slowStore) Limits() quorum.Limits { return quorum.Limits{Reach: quorum.ReachProcess} }

func (b *slowStore) call(ctx context.Context) error {
	n := b.Under.Add(1)
	defer b.Under.Add(-1)
	for most := b.most.Load(); n > most && !b.most.CompareAndSwap(most, n); most = b.most.Load() {
	}
	if d := time.Duration(b.Takes.Load()); d > 0 {
		time.Sleep(d)
	}
	if b.Stuck.Load() {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (b *slowStore) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if err := b.call(ctx); err != nil {
		return quorum.Grant{}, err
	}
	return b.Store.Acquire(ctx, r)
}

func (b *slowStore) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if err := b.call(ctx); err != nil {
		return quorum.Grant{}, err
	}
	return b.Store.Extend(ctx, r)
}

func (b *slowStore) Release(ctx context.Context, r quorum.Request) error {
	if err := b.call(ctx); err != nil {
		return err
	}
	return b.Store.Release(ctx, r)
}

// heldLeases is a Locker with three slow stores and many leases.
type heldLeases struct {
	Stores                       []*slowStore
	L                            *quorum.Locker
	Renewed, Failed, Late, Ended atomic.Int64
}

func NewHeldLeases(t *testing.T, many int) *heldLeases {
	t.Helper()
	c := &heldLeases{}
	var members []quorum.Store
	for _, name := range []string{"a", "b", "c"} {
		s := &slowStore{Store: memstore.New(name, memstore.WithClock(clock.Go()))}
		c.Stores, members = append(c.Stores, s), append(members, s)
	}
	set := MustCombine(t, quorum.Consensus(), members...)
	var err error
	c.L, err = quorum.New(set, quorum.TTL(30*time.Second), quorum.Expiring(15*time.Second), quorum.WithClock(clock.Go()),
		quorum.Observe(func(e quorum.Event) {
			if count := map[quorum.EventKind]*atomic.Int64{
				quorum.EventRenewed: &c.Renewed, quorum.EventRenewFailed: &c.Failed, quorum.EventExpiring: &c.Late, quorum.EventLost: &c.Ended,
			}[e.Kind]; count != nil {
				count.Add(1)
			}
		}))
	if err != nil {
		t.Fatal(err)
	}
	for i := range many {
		if _, err := c.L.Acquire(t.Context(), fmt.Sprint("lease ", i)); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// Most returns the highest number of calls that a store had in flight since the previous call of Most.
func (c *heldLeases) Most() int64 {
	var most int64
	for _, s := range c.Stores {
		most = max(most, s.most.Swap(0))
	}
	return most
}

// GrantAll is a store that grants everything and keeps nothing, for tests that measure the
// library alone.
type GrantAll struct{ ID string }

func (g GrantAll) Name() string { return g.ID }

func (g GrantAll) Limits() quorum.Limits { return quorum.Limits{Reach: quorum.ReachCluster} }

func (GrantAll) Release(context.Context, quorum.Request) error { return nil }

func (GrantAll) Acquire(_ context.Context, r quorum.Request) (quorum.Grant, error) {
	return quorum.Grant{Token: max(r.Floor, 1), TTL: r.TTL}, nil
}

func (GrantAll) Extend(_ context.Context, r quorum.Request) (quorum.Grant, error) {
	return quorum.Grant{Token: r.Floor, TTL: r.TTL}, nil
}

func MustCombine(t testing.TB, s quorum.Strategy, members ...quorum.Store) *quorum.CombinedStore {
	t.Helper()
	set, err := quorum.Combine(s, members...)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func StoresNamed(names ...string) []quorum.Store {
	var all []quorum.Store
	for _, n := range names {
		all = append(all, memstore.New(n))
	}
	return all
}

var FailValues = storetest.On(storetest.Verbs(storetest.VerbValue), storetest.Fail(nil))

// FaultyValues is a store whose value requests can be made to fail.
type FaultyValues struct {
	*memstore.Store
	Down, ReadOnly atomic.Bool
}

func (s *FaultyValues) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	if s.Down.Load() || s.ReadOnly.Load() && old != put {
		time.Sleep(time.Millisecond) // the other stores respond first
		return "", false, errors.New("unavailable")
	}
	return s.Store.SwapValue(ctx, r, old, put)
}

// FaultyValuesClient returns a Locker for three stores, with faults that affect only that Locker.
func (b *Bed) FaultyValuesClient() (*quorum.Locker, [3]*FaultyValues) {
	links := [3]*FaultyValues{{Store: b.Memory[0]}, {Store: b.Memory[1]}, {Store: b.Memory[2]}}
	return b.LockerOf(MustCombine(b.T, quorum.Consensus(), links[0], links[1], links[2])), links
}
