package membership_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestClientsThatDisagreeGetAMismatch(t *testing.T) {
	for name, other := range map[string]func(t *testing.T, b *testbed.Bed) *quorum.Locker{
		"strategy": func(t *testing.T, b *testbed.Bed) *quorum.Locker {
			return b.LockerOf(testbed.MustCombine(t, quorum.Unanimous(), b.Members()...))
		},
		"MaxTTL": func(_ *testing.T, b *testbed.Bed) *quorum.Locker {
			return b.LockerOf(b.Set, quorum.MaxTTL(2*time.Minute))
		},
		"fewer stores": func(t *testing.T, b *testbed.Bed) *quorum.Locker {
			return b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), b.Members()[:1]...))
		},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				lease := testbed.Must(t, b.Locker(), "taken by the first")
				b.Settle() // all three stores are bound to the set
				start := time.Now()
				got, err := other(t, b).Acquire(t.Context(), "k")
				testbed.Within(t, "an Acquire that cannot succeed", time.Since(start), 0, 0)
				if got != nil || !errors.Is(err, quorum.ErrMismatch) || errors.Is(err, quorum.ErrHeld) || errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("the second client got %v, %v, want ErrMismatch and no other", got, err)
				}
				b.Settle()
				b.CheckEmpty("k")
				if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
					t.Errorf("the first client's lease was disturbed: %v", err)
				}
			})
		})
	}
}

func TestMismatchRollsBackGrantedVotes(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		testbed.Must(t, b.Locker(), "taken by the first")
		b.Settle()
		fresh := memstore.New("fresh", memstore.WithClock(clock.Go()))
		set := testbed.MustCombine(t, quorum.Consensus(), b.Spoil[0], b.Spoil[1], fresh)
		key := "k"
		for i := 0; testbed.QueryOrderOf(set, key)[0] != 2; i++ {
			key = fmt.Sprint("k", i)
		}
		if _, err := b.LockerOf(set).Acquire(t.Context(), key); !errors.Is(err, quorum.ErrMismatch) {
			t.Fatalf("a set that shares two stores with another: %v, want ErrMismatch", err)
		}
		b.Settle()
		r := b.Request(key)
		r.Set = testbed.FingerprintOf(set, time.Minute)
		if state, err := fresh.Inspect(context.Background(), r); err != nil || len(state.Holders) != 0 || state.Counter == 0 {
			t.Errorf("the store that granted before the others rejected has %+v, %v, want a counter and no holder", state, err)
		}
	})
}

func TestMismatchInTheConfirmPhase(t *testing.T) {
	// The second store's counter is ahead, so the first store's token must be raised. Meanwhile,
	// an operator has moved the first store to another set.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		order := b.QueryOrder("k")
		r := b.Request("k")
		r.Owner.ID[0], r.Owner.Attempt = 1, 1
		for range 3 {
			if _, err := b.Memory[order[1]].Acquire(t.Context(), r); err != nil {
				t.Fatal(err)
			}
			if err := b.Memory[order[1]].Release(t.Context(), r); err != nil {
				t.Fatal(err)
			}
		}
		b.Spoil[order[0]].Set(storetest.On(storetest.Verbs(storetest.VerbExtend), storetest.Fail(testbed.Mismatch)))
		b.Spoil[order[2]].Set(storetest.Always(storetest.Fail(testbed.Mismatch)))
		lease, err := b.Locker(quorum.AskOrder(quorum.InOrder)).Acquire(t.Context(), "k", quorum.Wait(time.Second))
		if lease != nil || !errors.Is(err, quorum.ErrMismatch) {
			t.Fatalf("a mismatch in the confirm phase, and one before: %v, %v, want ErrMismatch", lease, err)
		}
		b.Settle()
		b.CheckEmpty("k")
	})
}

func TestMismatchInRenewal(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		order := b.QueryOrder("k")
		lease := testbed.Must(t, b.Locker(), "k")
		b.Settle()
		b.Spoil[order[0]].Set(storetest.Always(storetest.Fail(testbed.Mismatch)))
		if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
			t.Errorf("Extend with a mismatch in one of three stores: %v", err)
		}
		b.Settle()
		failed := b.EventsOf(quorum.EventStoreFailed)
		if len(failed) != 1 || !errors.Is(failed[0].Err, quorum.ErrMismatch) {
			t.Errorf("EventStoreFailed: %+v, want one with ErrMismatch", failed)
		}
		b.Spoil[order[1]].Set(storetest.Always(storetest.Fail(testbed.Mismatch)))
		if err := lease.Extend(t.Context(), 30*time.Second); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("Extend with a mismatch in two of three stores: %v, want ErrLost", err)
		}
		<-lease.Context().Done()
		if b.StoresHolding("k") != 3 {
			t.Errorf("a lost lease was released in %d stores before its holder stopped", 3-b.StoresHolding("k"))
		}
		b.Spoil[order[0]].Set()
		b.Spoil[order[1]].Set()
		if err := lease.Release(t.Context()); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("Release after the loss = %v, want ErrLost", err)
		}
		b.Settle() // the lease does not wait for stores that reported a mismatch
		b.CheckEmpty("k")
	})
}

// The stores are bound to another client's configuration.
func TestMismatchErrorDescribesDifference(t *testing.T) {
	type client struct {
		strategy quorum.Strategy
		names    string
		maxTTL   time.Duration
	}
	const three = "redis://a redis://b redis://c"
	us := client{quorum.Consensus(), three, time.Minute}
	for want, other := range map[string]client{
		"configured for the same stores with MaxTTL 30s instead of 1m":                                                             {quorum.Consensus(), three, 30 * time.Second},
		"configured for the same stores with strategy unanimous instead of consensus":                                              {quorum.Unanimous(), three, time.Minute},
		"configured for redis://a only":                                                                                            {quorum.Consensus(), "redis://a", time.Minute},
		"probably configured for a set with a store that this client does not list, or lists under another name (?name= in a DSN)": {quorum.Consensus(), "redis://a redis://x redis://y", time.Minute},
	} {
		t.Run(want, func(t *testing.T) {
			memory := map[string]*memstore.Store{} // by host
			locker := func(c client) *quorum.Locker {
				var stores []quorum.Store
				for name := range strings.FieldsSeq(c.names) {
					host := name[len("redis://"):][:1]
					if memory[host] == nil {
						memory[host] = memstore.New(name)
					}
					stores = append(stores, &testbed.Alias{Store: memory[host], As: name})
				}
				set, err := quorum.Combine(c.strategy, stores...)
				if err != nil {
					t.Fatal(err)
				}
				l, err := quorum.New(set, quorum.MaxTTL(c.maxTTL))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = l.Close(context.Background()) })
				return l
			}
			if err := locker(other).Init(t.Context()); err != nil {
				t.Fatal(err)
			}
			l := locker(us)
			status, err := l.Inspect(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			if err := status.Stores[0].Err; !errors.Is(err, quorum.ErrMismatch) || !strings.HasSuffix(err.Error(), ": "+want) {
				t.Errorf("the first store reports %v, want %q", err, want)
			}
			if _, err := l.TryAcquire(t.Context(), "k"); err != nil && !strings.Contains(err.Error(), want) { // two new stores accept this configuration
				t.Errorf("TryAcquire = %v, want %q", err, want)
			}
		})
	}
}

func TestSemaphoreClientWithAnotherSetGetsAMismatch(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		testbed.Must(t, b.Locker(), "taken by the first")
		b.Settle() // all three stores are bound to the set
		slots, err := b.LockerOf(b.Set, quorum.MaxTTL(2*time.Minute)).Slots("pool", 2)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := slots.TryAcquire(t.Context()); !errors.Is(err, quorum.ErrMismatch) || errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("TryAcquire = %v, want ErrMismatch and no other", err)
		}
	})
}
