package api_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// slowStore is a memory store that delays its responses and counts the calls in flight. It hides
// the optional interfaces.
type slowStore struct {
	quorum.Store
	takes atomic.Int64 // nanoseconds per call
	under atomic.Int64
	most  atomic.Int64
	stuck atomic.Bool // new calls hang
}

func (b *slowStore) Limits() quorum.Limits { return quorum.Limits{Reach: quorum.ReachProcess} }

func (b *slowStore) call(ctx context.Context) error {
	n := b.under.Add(1)
	defer b.under.Add(-1)
	for most := b.most.Load(); n > most && !b.most.CompareAndSwap(most, n); most = b.most.Load() {
	}
	if d := time.Duration(b.takes.Load()); d > 0 {
		time.Sleep(d)
	}
	if b.stuck.Load() {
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
	stores                       []*slowStore
	l                            *quorum.Locker
	renewed, failed, late, ended atomic.Int64
}

func newHeldLeases(t *testing.T, many int) *heldLeases {
	t.Helper()
	c := &heldLeases{}
	var members []quorum.Store
	for _, name := range []string{"a", "b", "c"} {
		s := &slowStore{Store: memstore.New(name, memstore.WithClock(clock.Go()))}
		c.stores, members = append(c.stores, s), append(members, s)
	}
	set := mustCombine(t, quorum.Consensus(), members...)
	var err error
	c.l, err = quorum.New(set, quorum.TTL(30*time.Second), quorum.Expiring(15*time.Second), quorum.WithClock(clock.Go()),
		quorum.Observe(func(e quorum.Event) {
			if count := map[quorum.EventKind]*atomic.Int64{
				quorum.EventRenewed: &c.renewed, quorum.EventRenewFailed: &c.failed, quorum.EventExpiring: &c.late, quorum.EventLost: &c.ended,
			}[e.Kind]; count != nil {
				count.Add(1)
			}
		}))
	if err != nil {
		t.Fatal(err)
	}
	for i := range many {
		if _, err := c.l.Acquire(t.Context(), fmt.Sprint("lease ", i)); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// most returns the highest number of calls that a store had in flight since the last call of
// most.
func (c *heldLeases) most() int64 {
	var most int64
	for _, s := range c.stores {
		most = max(most, s.most.Swap(0))
	}
	return most
}

// Thousands of renewals that are due simultaneously run with limited concurrency, and none times
// out because of the others.
func TestRenewalConcurrencyIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const many = 1500
		c := newHeldLeases(t, many) // all at one instant, so that all renewals are due at one instant
		for _, s := range c.stores {
			s.takes.Store(int64(100 * time.Millisecond))
		}
		c.most()
		time.Sleep(12 * time.Second)
		if n := c.most(); n > 1100 {
			t.Errorf("%d concurrent calls to one store", n)
		}
		if n := c.renewed.Load(); n != many {
			t.Errorf("%d of %d renewed once", n, many)
		}
		// A store that hangs blocks no renewal: the others are a quorum.
		c.stores[0].stuck.Store(true)
		time.Sleep(10 * time.Second)
		if n := c.renewed.Load(); n != 2*many {
			t.Errorf("%d of %d renewed while a store hangs", n-many, many)
		}
		// Leases that wait for their renewal still end in time.
		for _, s := range c.stores {
			s.stuck.Store(true)
		}
		time.Sleep(31 * time.Second)
		if n := c.ended.Load(); n != many {
			t.Errorf("%d of %d leases ended at their expiry", n, many)
		}
		for _, s := range c.stores {
			s.stuck.Store(false)
		}
		if err := c.l.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A lease with a 2 s TTL does not queue behind thousands of renewals of leases with a 30 s TTL.
//
//suite:test heavy
func TestShortLeasesAreRenewedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHeldLeases(t, 5000)
		for _, s := range c.stores {
			s.takes.Store(int64(200 * time.Millisecond))
		}
		for i := range 12 {
			time.Sleep(50 * time.Millisecond)
			go func() {
				_, _ = c.l.Acquire(context.Background(), fmt.Sprint("short ", i), quorum.TTL(2*time.Second), quorum.Expiring(0))
			}()
		}
		time.Sleep(14 * time.Second)
		if renewed, lost := c.renewed.Load(), c.ended.Load(); renewed < 5000 || lost != 0 {
			t.Errorf("%d renewals, %d leases lost; want at least 5,000 and none", renewed, lost)
		}
		for _, s := range c.stores {
			s.takes.Store(0)
		}
		_ = c.l.Close(context.Background())
	})
}

// An EventExpiring for a lease that waits for its renewal does not start the renewal.
//
//suite:test heavy
func TestExpiryWarningDoesNotStartRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHeldLeases(t, 6000) // renewals are due at 10 s, and EventExpiring at 15 s
		// The requests for the remaining votes have their own limit, so let them complete first.
		time.Sleep(time.Second)
		for _, s := range c.stores {
			s.takes.Store(int64(900 * time.Millisecond))
		}
		// A renewal frees its slot at the quorum, so its third call can overlap the next renewal
		// within one instant. The calls are therefore counted when all goroutines are blocked.
		var most int64
		for range 190 {
			time.Sleep(100 * time.Millisecond)
			synctest.Wait()
			for _, s := range c.stores {
				most = max(most, s.under.Load())
			}
		}
		if most != 512 {
			t.Errorf("%d concurrent calls to one store, want 512", most)
		}
		for _, s := range c.stores {
			s.takes.Store(0)
		}
		_ = c.l.Close(context.Background())
	})
}

// The requests for the votes that an acquisition did not need are limited, and all are sent
// without waiting for the first renewal.
func TestRemainingVotesAreRequestedWithLimitedConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHeldLeases(t, 0)
		defer c.l.Close(t.Context())
		leases := make([]*quorum.Lease, 1200)
		for i := range leases {
			leases[i] = must(t, c.l, fmt.Sprint("lease ", i))
		}
		for _, s := range c.stores {
			s.takes.Store(int64(10 * time.Millisecond))
		}
		time.Sleep(time.Second)
		if most := c.most(); most > 256 {
			t.Errorf("%d concurrent calls to one store, want at most 256", most)
		}
		for _, lease := range leases {
			for _, v := range lease.Votes() {
				if v.Outcome != quorum.OutcomeGranted {
					t.Fatalf("%s has no vote in store %s: %v", lease.Key(), v.Store, v.Outcome)
				}
			}
		}
	})
}

// Each store in turn is unreachable for longer than the TTL, so the leader's votes expire one by
// one while other clients contend for the lock. The leader regains every vote.
func TestContendedLeaseSurvivesRollingStoreOutages(t *testing.T) {
	for _, n := range []int{3, 5} {
		inBubble(t, n, func(t *testing.T, b *bed) {
			lease := must(t, b.locker(quorum.TTL(3*time.Second)), "k")
			token := lease.Token()
			var direct []quorum.Store // not cut off
			for _, m := range b.memory {
				direct = append(direct, m)
			}
			others, err := quorum.New(mustCombine(t, quorum.Consensus(), direct...), quorum.WithClock(clock.Go()))
			if err != nil {
				t.Fatal(err)
			}
			defer others.Close(t.Context())
			try := func(d time.Duration) {
				for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
					if _, err := others.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
						t.Fatalf("a contender got %v, want ErrHeld; the lease reports %v", err, lease.Err())
					}
				}
			}
			try(2 * time.Second) // two renewals
			for range 2 {
				for _, sp := range b.spoil {
					sp.Set(storetest.Always(storetest.Hang()))
					try(4500 * time.Millisecond)
					sp.Set()
					try(2 * time.Second)
				}
			}
			try(5 * time.Second)
			if lease.Err() != nil || lease.Token() != token || b.storesHolding("k") != n {
				t.Errorf("the lease reports %v, has token %d and %d votes; want nil, %d and %d", lease.Err(), lease.Token(), b.storesHolding("k"), token, n)
			}
		})
	}
}

func TestMissingMinorityIsRepaired(t *testing.T) {
	t.Run("one store at a time", func(t *testing.T) {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			l := b.locker(quorum.TTL(3 * time.Second))
			lease := must(t, l, "k")
			b.settle()
			for _, i := range []int{0, 1, 2, 0} {
				b.wipe("k", i)
				time.Sleep(1100 * time.Millisecond)
				synctest.Wait()
				if b.storesHolding("k") != 3 || lease.Err() != nil {
					t.Fatalf("after store %d lost the vote: held in %d, %v", i, b.storesHolding("k"), lease.Err())
				}
			}
		})
	})
	t.Run("a bare majority that loses one vote is lost and not repaired", func(t *testing.T) {
		inBubble(t, 5, func(t *testing.T, b *bed) {
			l := b.locker(quorum.TTL(3 * time.Second))
			order := b.queryOrder("k")
			for _, i := range order[3:] {
				b.spoil[i].Set(storetest.Always(storetest.Fail(nil)))
			}
			lease := must(t, l, "k")
			b.settle()
			b.wipe("k", order[2])
			for _, i := range order[3:] {
				b.spoil[i].Set()
			}
			contender := must(t, b.locker(quorum.TTL(30*time.Second)), "k")
			if contender.Token() <= lease.Token() {
				t.Errorf("the contender's token %d is not above %d", contender.Token(), lease.Token())
			}
			time.Sleep(1100 * time.Millisecond)
			synctest.Wait()
			if lease.Err() == nil {
				t.Error("the first lease is still held after its first renewal")
			}
			if contender.Err() != nil {
				t.Errorf("the contender: %v", contender.Err())
			}
		})
	})
	t.Run("held by all stores, of which one loses the vote", func(t *testing.T) {
		inBubble(t, 5, func(t *testing.T, b *bed) {
			l := b.locker(quorum.TTL(3 * time.Second))
			order := b.queryOrder("k")
			for _, i := range order[3:] {
				b.spoil[i].Set(storetest.Always(storetest.Fail(nil)))
			}
			lease := must(t, l, "k")
			for _, i := range order[3:] {
				b.spoil[i].Set()
			}
			time.Sleep(1500 * time.Millisecond)
			b.wipe("k", order[2])
			if _, err := b.locker().TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("a contender got %v, want ErrHeld", err)
			}
			if lease.Err() != nil {
				t.Error(lease.Err())
			}
		})
	})
}
