package operations_test

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func userAtLeast(k int) quorum.Strategy {
	return testbed.UserStrategy{Text: fmt.Sprintf("at least %d", k), Rule: func(v quorum.Votes, _ int) bool { return v.Len() >= k }}
}

func TestMajorityOfOneToSix(t *testing.T) {
	for n, need := range []int{1, 2, 2, 3, 3, 4} {
		n++
		for up := range 1 << n {
			works := bits.OnesCount(uint(up)) >= need
			testbed.InBubble(t, n, func(t *testing.T, b *testbed.Bed) {
				for i, sp := range b.Spoil {
					if up>>i&1 == 0 {
						sp.Set(storetest.Always(storetest.Fail(nil)))
					}
				}
				lease, err := b.Locker().TryAcquire(t.Context(), "k")
				if works != (err == nil) || err != nil && !errors.Is(err, quorum.ErrNoQuorum) {
					t.Fatalf("%d stores, %0*b up, %d needed: %v, %v", n, n, up, need, lease, err)
				}
				if !works {
					b.Settle()
					b.CheckEmpty("k")
					if op := (*quorum.OpError)(nil); !errors.As(err, &op) || op.Need != need {
						t.Errorf("the error reports Need = %d, want %d", op.Need, need)
					}
				}
			})
		}
	}
}

func TestCustomStrategy(t *testing.T) {
	// The strategy applies to acquiring, extending and releasing.
	withFailures := func(t *testing.T, b *testbed.Bed, down int) *quorum.Locker {
		for _, sp := range b.Spoil[:down] {
			sp.Set(storetest.Always(storetest.Fail(nil)))
		}
		return b.LockerOf(testbed.MustCombine(t, userAtLeast(4), b.Members()...))
	}
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, withFailures(t, b, 1), "k")
		if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
			t.Errorf("Extend with four of five stores and a quorum of four: %v", err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Errorf("Release with four of five stores and a quorum of four: %v", err)
		}
	})
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		if _, err := withFailures(t, b, 2).TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("TryAcquire with three of five stores and a quorum of four: %v", err)
		}
	})
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, withFailures(t, b, 0), "k")
		withFailures(t, b, 2)
		if err := lease.Extend(t.Context(), 20*time.Second); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Extend with three of five stores and a quorum of four: %v", err)
		}
		if err := lease.Release(t.Context()); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Release with three of five stores and a quorum of four: %v", err)
		}
	})
}

func TestUnsafeStrategiesAreRejected(t *testing.T) {
	for _, tc := range []struct {
		name  string
		s     quorum.Strategy
		n     int
		texts []string
	}{
		{"2 of 4", userAtLeast(2), 4, []string{"at least 2", "{a, b}", "{c, d}"}},
		{"1 of 3", userAtLeast(1), 3, []string{"{a}", "{b, c}"}},
		{"quorum above N", userAtLeast(4), 3, []string{"at least 4", "3 stores"}},
		{"not monotonic", testbed.UserStrategy{Text: "exactly two", Rule: func(v quorum.Votes, _ int) bool { return v.Len() == 2 }}, 3,
			[]string{"exactly two", "{a, b}", "{a, b, c}"}},
		{"it panics", testbed.UserStrategy{Text: "angry", Rule: func(quorum.Votes, int) bool { panic("no idea") }}, 3, []string{"panicked", "no idea"}},
		{"it panics late", testbed.UserStrategy{Text: "late", Rule: func(v quorum.Votes, n int) bool {
			if v.Len() == n {
				panic("full")
			}
			return v.Len() > n/2
		}}, 3, []string{"panicked", "full"}},
		{"it is nil", nil, 3, []string{"requires a strategy"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			set, err := quorum.Combine(tc.s, testbed.StoresNamed("a", "b", "c", "d")[:tc.n]...)
			if set != nil || !errors.Is(err, quorum.ErrInvalidOption) {
				t.Fatalf("Combine = %v, %v, want ErrInvalidOption", set, err)
			}
			for _, text := range tc.texts {
				if !strings.Contains(err.Error(), text) {
					t.Errorf("%q does not contain %q", err, text)
				}
			}
		})
	}
}

// wrapper wraps a store and has Unwrap.
type wrapper struct {
	quorum.Store
	name string
}

func (w *wrapper) Name() string { return w.name }

func (w *wrapper) Unwrap() quorum.Store { return w.Store }

func TestCombineRejectsInvalidMembers(t *testing.T) {
	a, b, c := memstore.New("a"), memstore.New("b"), memstore.New("c")
	zone := testbed.MustCombine(t, quorum.Consensus(), a, b)
	forgets := storetest.Spoil(&testbed.PlainStore{Store: memstore.New("f", memstore.Forgetful())})
	for _, tc := range []struct {
		name    string
		members []quorum.Store
		text    string
	}{
		{"no stores", nil, "0 stores"},
		{"too many", testbed.StoresNamed(strings.Split("abcdefghijklmnopq", "")...), "17 stores"},
		{"nil", []quorum.Store{a, nil, c}, "store 1 is nil"},
		{"one name twice", []quorum.Store{a, memstore.New("a"), c}, `stores 1 and 2 of 3 are both "a"`},
		{"one pointer twice", []quorum.Store{a, &wrapper{b, "b2"}, b}, `"b" is listed twice`},
		{"one store under wrappers", []quorum.Store{&wrapper{a, "a1"}, &wrapper{storetest.Spoil(a), "a2"}, c}, `"a" is listed twice`},
		{"a store inside and outside a nested set", []quorum.Store{zone, a, c}, `"a" is listed twice`},
		{"a lossy store without HighWater", []quorum.Store{a, b, forgets}, `"f" can lose data`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			set, err := quorum.Combine(quorum.Consensus(), tc.members...)
			if set != nil || !errors.Is(err, quorum.ErrInvalidOption) {
				t.Fatalf("Combine = %v, %v, want ErrInvalidOption", set, err)
			}
			if !strings.Contains(err.Error(), tc.text) {
				t.Errorf("%q does not contain %s", err, tc.text)
			}
		})
	}
	if _, err := quorum.New(nil); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("New(nil) = %v, want ErrInvalidOption", err)
	}
}

func TestNestedSetCostIsLinearInStores(t *testing.T) {
	leaf, reads := storetest.Spoil(memstore.New("a")), 0
	leaf.Pretend(func(*quorum.Limits) { reads++ })
	var set quorum.Store = leaf
	for depth := 1; depth <= 8; depth++ {
		set = testbed.MustCombine(t, quorum.Consensus(), set)
	}
	reads = 0
	if set.Limits(); reads != 1 {
		t.Errorf("Limits of a set nested 8 deep called its store %d times", reads)
	}
	if _, err := quorum.Combine(quorum.Consensus(), set); !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), "the maximum is 8") {
		t.Errorf("9 deep: %v", err)
	}
}

func TestOneServerUnderTwoNamesVotesOnce(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		members := []quorum.Store{b.Spoil[0], &testbed.Alias{Store: b.Memory[0], As: "again"}, b.Spoil[2]}
		b.Set = testbed.MustCombine(t, quorum.Consensus(), members...)
		l := b.Locker()
		b.Spoil[2].Set(storetest.Always(storetest.Fail(nil)))
		lease, err := l.TryAcquire(t.Context(), "k")
		if lease != nil || !errors.Is(err, quorum.ErrNoQuorum) {
			t.Fatalf("one server granted twice and the other is down: %v, %v, want ErrNoQuorum", lease, err)
		}
		twins := b.EventsOf(quorum.EventTwin)
		if len(twins) != 1 || !strings.Contains(twins[0].Err.Error(), `"again"`) || !strings.Contains(twins[0].Err.Error(), `"a"`) {
			t.Errorf("events: %+v, want one that names both members", twins)
		}
		b.Settle()
		b.CheckEmpty("k")
		b.Spoil[2].Set()
		lease, err = l.TryAcquire(t.Context(), "k")
		if err != nil {
			t.Fatalf("with two distinct servers up: %v", err)
		}
		b.Settle()
		twin := 0
		for _, v := range lease.Votes() {
			if v.Outcome == quorum.OutcomeTwin {
				twin++
			}
		}
		if twin != 1 {
			t.Errorf("%d votes come from a duplicate server, want 1: %+v", twin, lease.Votes())
		}
		if err := l.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "same server") {
			t.Errorf("Check = %v, want both names of the server", err)
		}
	})
}

func TestMixingLocalAndClusterWideStoresIsRejected(t *testing.T) {
	wide := storetest.Spoil(memstore.New("wide"))
	wide.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachCluster })
	host := storetest.Spoil(memstore.New("host"))
	host.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachHost })
	memory := testbed.MustCombine(t, quorum.Consensus(), testbed.StoresNamed("a", "b")...)
	for name, members := range map[string][]quorum.Store{
		"memory among servers":   {wide, memstore.New("m")},
		"file among servers":     {wide, host},
		"a set of memory stores": {wide, memory},
	} {
		_, err := quorum.Combine(quorum.Consensus(), members...)
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), "shared by the same clients") {
			t.Errorf("%s: %v, want an error that explains the differing reach", name, err)
		}
	}
	if _, err := quorum.New(memory, quorum.Cluster()); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("New(memories, Cluster()) = %v, want ErrInvalidOption", err)
	}
	if _, err := quorum.New(wide, quorum.Cluster()); err != nil {
		t.Errorf("New with a cluster-wide store: %v", err)
	}
}

func TestFormerDuplicateServerVotesAgain(t *testing.T) {
	a, b := &claiming{Store: memstore.New("x"), name: "a"}, &claiming{Store: memstore.New("y"), name: "b"}
	a.server, b.server = "one", "one"
	set := testbed.MustCombine(t, quorum.Unanimous(), a, b)
	l, err := quorum.New(set)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close(context.Background()) }()
	if _, err := l.TryAcquire(t.Context(), "k"); err == nil {
		t.Fatal("one server under two names had two votes")
	}
	a.server = "another"
	for range 3 { // the first response from a resolves it, whichever store is queried first
		lease, err := l.TryAcquire(t.Context(), "k")
		if err == nil {
			_ = lease.Release(t.Context())
			return
		}
	}
	t.Error("a member is still a duplicate after the other moved to a separate server")
}

// claiming is a store that reports a given name and server.
type claiming struct {
	quorum.Store
	name, server string
}

func (n *claiming) Name() string { return n.name }

func (n *claiming) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	g, err := n.Store.Acquire(ctx, r)
	g.Server = n.server
	return g, err
}
