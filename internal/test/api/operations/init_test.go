package operations_test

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
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestNewSetIsQuarantinedUnlessInitialized(t *testing.T) {
	fresh := func(b *testbed.Bed) {
		for _, m := range b.Memory {
			m.Restart(false) // like a server that was never used
		}
	}
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		fresh(b)
		start := time.Now()
		testbed.Must(t, b.Locker(), "k")
		testbed.Within(t, "the first use", time.Since(start), time.Minute, time.Minute+5*time.Second)
		if n := b.EventsOf(quorum.EventNewSet); len(n) != 1 || n[0].Left <= 0 || n[0].Left > time.Minute {
			t.Errorf("EventNewSet: %+v, want one with the remaining time", n)
		}
	})
	t.Run("Init ends the wait", func(t *testing.T) {
		testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			fresh(b)
			l := b.Locker()
			if err := l.Init(t.Context()); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			testbed.Must(t, l, "k")
			testbed.Within(t, "the first use", time.Since(start), 0, 0)
			if err := l.Init(t.Context()); err != nil { // voting stores are unaffected
				t.Errorf("Init again: %v", err)
			}
			if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("after Init again: %v, want ErrHeld", err)
			}
		})
	})
	t.Run("ForceInit by name", func(t *testing.T) {
		testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			fresh(b)
			l := b.Locker()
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
			testbed.Must(t, l, "k")
		})
	})
	t.Run("rejected if a store serves other clients", func(t *testing.T) {
		testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			old := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), b.Spoil[0]))
			testbed.Must(t, old, "k")
			b.Restart(false, 1, 2)
			if err := b.Locker().ForceInit(t.Context()); !errors.Is(err, quorum.ErrMismatch) || !strings.Contains(err.Error(), "a: ") {
				t.Errorf("ForceInit = %v, want ErrMismatch for store a", err)
			}
			if lease, err := b.Locker().TryAcquire(t.Context(), "k"); err == nil {
				t.Errorf("a second holder, with token %d", lease.Token())
			}
		})
	})
	t.Run("an unreachable store may have data", func(t *testing.T) {
		testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			fresh(b)
			b.Down(2)
			if err := b.Locker().ForceInit(t.Context()); err == nil || !strings.Contains(err.Error(), `"c"`) || !errors.Is(err, storetest.ErrSpoiled) {
				t.Errorf("ForceInit = %v, want an error for the unreachable store", err)
			}
			b.Restart(false, 0, 1)
			time.AfterFunc(10*time.Second, func() { b.Heal(2) })
			start := time.Now()
			if err := b.Locker().Init(t.Context()); err != nil {
				t.Errorf("Init = %v", err)
			}
			testbed.Within(t, "Init until the unreachable store returns", time.Since(start), 10*time.Second, 12*time.Second)
			testbed.Must(t, b.Locker(), "k")
		})
	})
	t.Run("concurrent calls", func(t *testing.T) {
		testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			fresh(b)
			start := time.Now()
			var all sync.WaitGroup
			for range 5 {
				l := b.Locker()
				all.Go(func() {
					if err := l.Init(t.Context()); err != nil {
						t.Errorf("Init = %v", err)
					}
				})
			}
			all.Wait()
			testbed.Within(t, "Init by five processes", time.Since(start), 0, time.Second)
		})
	})
}

// A client that repeats Init must not acquire a lock whose holder lost its votes in
// a restart.
func TestInitPreservesExclusionInAUsedSet(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		holder, other := b.Locker(quorum.NoRenew()), b.Locker()
		lease := testbed.Must(t, holder, "leader")
		b.Settle()
		b.Restart(false, b.QueryOrder("leader")[:2]...)
		if err := other.Init(t.Context()); err != nil {
			t.Fatalf("Init = %v", err)
		}
		next := testbed.Must(t, other, "leader")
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
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		for _, m := range b.Memory {
			m.Restart(false)
		}
		first, second := b.Locker(), b.Locker()
		met := false
		b.Spoil[0].Set(storetest.On(storetest.Verbs(storetest.VerbRaise), storetest.Do(func() {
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
	testbed.InLossyBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		b.Spoil[0].Set(storetest.Always(storetest.Fail(errors.New("WRONGPASS"))))
		time.AfterFunc(10*time.Second, func() { b.Spoil[0].Set(storetest.Always(storetest.Hang())) })
		ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
		defer cancel()
		err := b.Locker().Init(ctx)
		op := (*quorum.OpError)(nil)
		if !errors.As(err, &op) || !strings.Contains(err.Error(), "WRONGPASS") || op.Took != 12*time.Second || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Init = %v, want the reason why the store did not vote for 12 s", err)
		}
	})
}

func TestUsedListsPreviouslyUsedStores(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(b *testbed.Bed)
		want   []string
	}{
		{"all vote", func(*testbed.Bed) {}, nil},
		{"all lost their data", func(b *testbed.Bed) { b.Restart(false, 0, 1, 2) }, nil},
		{"two lost their data, and one votes", func(b *testbed.Bed) { b.Restart(false, 0, 1) }, []string{"c"}},
		{"all restarted with their records", func(b *testbed.Bed) { b.Restart(true, 0, 1, 2) }, []string{"a", "b", "c"}},
		{"one with its record, two without", func(b *testbed.Bed) { b.Restart(true, 1); b.Restart(false, 0, 2) }, []string{"b"}},
		{"two lost their data, and one has a mismatch", func(b *testbed.Bed) {
			b.Restart(false, 0, 1)
			b.Spoil[2].Set(storetest.Always(storetest.Fail(testbed.Mismatch)))
		}, []string{"c"}},
		{"the voting store is down", func(b *testbed.Bed) { b.Restart(false, 0, 1); b.Down(2) }, nil},
	} {
		t.Run(c.what, func(t *testing.T) {
			testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker(quorum.NoRenew())
				if used, err := l.Used(t.Context()); len(used) != 0 || err != nil {
					t.Errorf("Used of new stores = %v, %v", used, err)
				}
				if err := l.ForceInit(t.Context()); err != nil {
					t.Fatal(err)
				}
				testbed.Must(t, l, "k")
				b.Settle()
				c.change(b)
				if used, err := l.Used(t.Context()); !slices.Equal(used, c.want) || err != nil {
					t.Errorf("%v, %v, want %v", used, err, c.want)
				}
			})
		})
	}
}

// After an operator reports that a store lost data, the store does not vote for MaxTTL and then
// issues higher tokens.
func TestStoreReportedAsWipedIsQuarantined(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		first := testbed.Must(t, l, "k")
		if err := first.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		name := b.Set.Members()[1].Name()
		if err := l.Forgotten(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if err := l.Forgotten(t.Context(), name); err != nil { // repeating it changes nothing
			t.Fatal(err)
		}
		second := testbed.Must(t, l, "k", quorum.AskOrder(quorum.AllAtOnce))
		b.Settle()
		if v := second.Votes()[1]; v.Outcome != quorum.OutcomeQuarantined {
			t.Errorf("the store that lost data responds with %v", v.Outcome)
		}
		if err := second.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute) // MaxTTL plus recovery
		third := testbed.Must(t, l, "k", quorum.AskOrder(quorum.AllAtOnce))
		b.Settle()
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
					b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
					var members []quorum.Store
					for i, m := range b.Memory {
						if i > 0 || !tc.used {
							m.Restart(false)
						}
						members = append(members, provenStore{m})
					}
					b.Set = testbed.MustCombine(t, quorum.Consensus(), members...)
					if tc.nested {
						b.Set = testbed.MustCombine(t, quorum.Consensus(), b.Set)
					}
					begin := time.Now()
					_, err := b.Locker().Acquire(t.Context(), "k", option)
					if !errors.Is(err, tc.want) || time.Since(begin) > time.Second {
						t.Errorf("the first attempt = %v after %v, want %v", err, time.Since(begin), tc.want)
					}
					told := len(b.EventsOf(quorum.EventQuarantine)) + len(b.EventsOf(quorum.EventFailed))
					if (told > 0) != (tc.want != nil) {
						t.Errorf("%d events report a quarantine or a failure", told)
					}
				})
			})
		}
	}
}
