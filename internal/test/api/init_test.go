package api_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestNewSetIsQuarantinedUnlessInitialized(t *testing.T) {
	fresh := func(b *bed) {
		for _, m := range b.memory {
			m.Restart(false) // like a server that was never used
		}
	}
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		fresh(b)
		start := time.Now()
		must(t, b.locker(), "k")
		within(t, "the first use", time.Since(start), time.Minute, time.Minute+5*time.Second)
		if n := b.eventsOf(quorum.EventNewSet); len(n) != 1 || n[0].Left <= 0 || n[0].Left > time.Minute {
			t.Errorf("EventNewSet: %+v, want one with the remaining time", n)
		}
	})
	t.Run("Init ends the wait", func(t *testing.T) {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			fresh(b)
			l := b.locker()
			if err := l.Init(t.Context()); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			must(t, l, "k")
			within(t, "the first use", time.Since(start), 0, 0)
			if err := l.Init(t.Context()); err != nil { // voting stores are unaffected
				t.Errorf("Init again: %v", err)
			}
			if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("after Init again: %v, want ErrHeld", err)
			}
		})
	})
	t.Run("ForceInit by name", func(t *testing.T) {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			fresh(b)
			l := b.locker()
			if err := l.ForceInit(t.Context(), "a"); err != nil {
				t.Fatal(err)
			}
			if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("one of three stores is initialized: %v, want ErrNoQuorum", err)
			}
			err := l.ForceInit(t.Context(), "b", "nobody")
			if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), `"nobody"`) {
				t.Errorf("ForceInit of an unknown store = %v", err)
			}
			if err := l.ForceInit(t.Context(), "b"); err != nil {
				t.Fatal(err)
			}
			must(t, l, "k")
		})
	})
	t.Run("rejected if a store serves other clients", func(t *testing.T) {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			old := b.lockerOf(mustCombine(t, quorum.Consensus(), b.spoil[0]))
			must(t, old, "k")
			b.restart(false, 1, 2)
			if err := b.locker().ForceInit(t.Context()); !errors.Is(err, quorum.ErrMismatch) || !strings.Contains(err.Error(), "a: ") {
				t.Errorf("ForceInit = %v, want ErrMismatch for store a", err)
			}
			if lease, err := b.locker().TryAcquire(t.Context(), "k"); err == nil {
				t.Errorf("a second holder, with token %d", lease.Token())
			}
		})
	})
	t.Run("an unreachable store may have data", func(t *testing.T) {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			fresh(b)
			b.down(2)
			if err := b.locker().ForceInit(t.Context()); err == nil || !strings.Contains(err.Error(), `"c"`) || !errors.Is(err, storetest.ErrSpoiled) {
				t.Errorf("ForceInit = %v, want an error for the unreachable store", err)
			}
			b.restart(false, 0, 1)
			time.AfterFunc(10*time.Second, func() { b.heal(2) })
			start := time.Now()
			if err := b.locker().Init(t.Context()); err != nil {
				t.Errorf("Init = %v", err)
			}
			within(t, "Init until the unreachable store returns", time.Since(start), 10*time.Second, 12*time.Second)
			must(t, b.locker(), "k")
		})
	})
	t.Run("concurrent calls", func(t *testing.T) {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			fresh(b)
			start := time.Now()
			var all sync.WaitGroup
			for range 5 {
				l := b.locker()
				all.Go(func() {
					if err := l.Init(t.Context()); err != nil {
						t.Errorf("Init = %v", err)
					}
				})
			}
			all.Wait()
			within(t, "Init by five processes", time.Since(start), 0, time.Second)
		})
	})
}

// A client that repeats Init must not acquire a lock whose holder lost its votes in
// a restart.
func TestInitPreservesExclusionInAUsedSet(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		holder, other := b.locker(quorum.NoRenew()), b.locker()
		lease := must(t, holder, "leader")
		b.settle()
		b.restart(false, b.queryOrder("leader")[:2]...)
		if err := other.Init(t.Context()); err != nil {
			t.Fatalf("Init = %v", err)
		}
		next := must(t, other, "leader")
		if err := lease.Err(); err == nil {
			t.Error("two owners hold the lock")
		}
		if next.Token() <= lease.Token() {
			t.Errorf("token %d after %d", next.Token(), lease.Token())
		}
	})
}

// Replicas that start together initialize the same stores concurrently.
func TestConcurrentInits(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		for _, m := range b.memory {
			m.Restart(false)
		}
		first, second := b.locker(), b.locker()
		met := false
		b.spoil[0].Set(storetest.On(storetest.Verbs(storetest.VerbRaise), storetest.Do(func() {
			if met {
				return
			}
			met = true
			if err := second.ForceInit(t.Context()); err != nil {
				t.Errorf("the faster Init: %v", err)
			}
		})))
		if err := first.ForceInit(t.Context()); err != nil || !met {
			t.Errorf("the slower Init: %v", err)
		}
	})
}

// The deadline may interrupt the responses to the last query.
func TestInitExplainsMissingVotes(t *testing.T) {
	inLossyBubble(t, 1, func(t *testing.T, b *bed) {
		b.spoil[0].Set(storetest.Always(storetest.Fail(errors.New("WRONGPASS"))))
		time.AfterFunc(10*time.Second, func() { b.spoil[0].Set(storetest.Always(storetest.Hang())) })
		ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
		defer cancel()
		err := b.locker().Init(ctx)
		op := (*quorum.OpError)(nil)
		if !errors.As(err, &op) || !strings.Contains(err.Error(), "WRONGPASS") || op.Took != 12*time.Second || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Init = %v, want the reason why the store did not vote for 12 s", err)
		}
	})
}

func TestUsedListsPreviouslyUsedStores(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(b *bed)
		want   []string
	}{
		{"all vote", func(*bed) {}, nil},
		{"all lost their data", func(b *bed) { b.restart(false, 0, 1, 2) }, nil},
		{"two lost their data, and one votes", func(b *bed) { b.restart(false, 0, 1) }, []string{"c"}},
		{"all restarted with their records", func(b *bed) { b.restart(true, 0, 1, 2) }, []string{"a", "b", "c"}},
		{"one with its record, two without", func(b *bed) { b.restart(true, 1); b.restart(false, 0, 2) }, []string{"b"}},
		{"two lost their data, and one has a mismatch", func(b *bed) {
			b.restart(false, 0, 1)
			b.spoil[2].Set(storetest.Always(storetest.Fail(mismatch)))
		}, []string{"c"}},
		{"the voting store is down", func(b *bed) { b.restart(false, 0, 1); b.down(2) }, nil},
	} {
		t.Run(c.what, func(t *testing.T) {
			inLossyBubble(t, 3, func(t *testing.T, b *bed) {
				l := b.locker(quorum.NoRenew())
				if used, err := l.Used(t.Context()); len(used) != 0 || err != nil {
					t.Errorf("Used of new stores = %v, %v", used, err)
				}
				if err := l.ForceInit(t.Context()); err != nil {
					t.Fatal(err)
				}
				must(t, l, "k")
				b.settle()
				c.change(b)
				if used, err := l.Used(t.Context()); !slices.Equal(used, c.want) || err != nil {
					t.Errorf("%v, %v, want %v", used, err, c.want)
				}
			})
		})
	}
}

// restart restarts servers, with or without their data.
func (b *bed) restart(keep bool, stores ...int) {
	for _, i := range stores {
		b.memory[i].Restart(keep)
	}
}

// After an operator reports that a store lost data, the store does not vote for MaxTTL and then
// issues higher tokens.
func TestStoreReportedAsWipedIsQuarantined(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker()
		first := must(t, l, "k")
		if err := first.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		name := b.set.Members()[1].Name()
		if err := l.Forgotten(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if err := l.Forgotten(t.Context(), name); err != nil { // repeating it changes nothing
			t.Fatal(err)
		}
		second := must(t, l, "k", quorum.AskOrder(quorum.AllAtOnce))
		b.settle()
		if v := second.Votes()[1]; v.Outcome != quorum.OutcomeQuarantined {
			t.Errorf("the store that lost data responds with %v", v.Outcome)
		}
		if err := second.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute) // MaxTTL plus recovery
		third := must(t, l, "k", quorum.AskOrder(quorum.AllAtOnce))
		b.settle()
		if v := third.Votes()[1]; v.Outcome != quorum.OutcomeGranted || third.Token() <= second.Token() {
			t.Errorf("after its quarantine it responds with %v; token %d after %d", v.Outcome, third.Token(), second.Token())
		}
	})
}

func TestDataLossReportRejectsInvalidStoreNames(t *testing.T) {
	l, err := quorum.New(memstore.New("a"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close(t.Context()) }()
	for _, names := range [][]string{nil, {"b"}} {
		if err := l.Forgotten(t.Context(), names...); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("Forgotten(%v) = %v", names, err)
		}
	}
}

// provenStore is a store whose server proves, after it was emptied, that it was never used.
type provenStore struct{ *memstore.Store }

func (s provenStore) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	step, err := s.Store.ReadStep(ctx, r)
	step.Unused = step.Quarantine != ""
	return step, err
}

func (s provenStore) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	o.Fresh = o.Unused
	return s.Store.Raise(ctx, r, o)
}

// The first attempt on new servers must succeed.
func TestUnusedStoresGrantLocksImmediately(t *testing.T) {
	for _, tc := range []struct {
		name         string
		used, nested bool
		want         error
	}{
		{name: "a new set"},
		{name: "a store of the set has given votes", used: true, want: quorum.ErrNoQuorum},
		{name: "a set within a set, which does not see the others", nested: true, want: quorum.ErrNoQuorum},
	} {
		for _, option := range []quorum.Option{quorum.Wait(0), quorum.FailOnOutage()} {
			t.Run(tc.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
					var members []quorum.Store
					for i, m := range b.memory {
						if i > 0 || !tc.used {
							m.Restart(false)
						}
						members = append(members, provenStore{m})
					}
					b.set = mustCombine(t, quorum.Consensus(), members...)
					if tc.nested {
						b.set = mustCombine(t, quorum.Consensus(), b.set)
					}
					begin := time.Now()
					_, err := b.locker().Acquire(t.Context(), "k", option)
					if !errors.Is(err, tc.want) || time.Since(begin) > time.Second {
						t.Errorf("the first attempt = %v after %v, want %v", err, time.Since(begin), tc.want)
					}
					told := len(b.eventsOf(quorum.EventQuarantine)) + len(b.eventsOf(quorum.EventFailed))
					if (told > 0) != (tc.want != nil) {
						t.Errorf("%d events report a quarantine or a failure", told)
					}
				})
			})
		}
	}
}
