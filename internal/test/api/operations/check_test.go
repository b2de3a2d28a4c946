package operations_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestCheckWithADeadlinePassesWhileLocksWork(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		b.Inject(storetest.Always(storetest.Hang()), 2)
		testbed.Must(t, l, "k")
		check := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 800*time.Millisecond)
			defer cancel()
			return l.Check(ctx)
		}
		if err := check(); err != nil {
			t.Errorf("one store is silent: %v", err)
		}
		b.Inject(storetest.Always(storetest.Hang()), 1)
		if err := check(); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "1 granted") {
			t.Errorf("two stores are silent: %v", err)
		}
		b.Heal(1, 2)
	})
}

func TestCheckFindsAMisconfiguredStoreThatIsSlower(t *testing.T) {
	for name, c := range map[string]struct {
		store func(b *testbed.Bed) *storetest.Spoiled
		fault storetest.Fault
		want  error
	}{
		"mismatch": {func(b *testbed.Bed) *storetest.Spoiled { return b.Spoil[2] }, storetest.Fail(testbed.Mismatch), quorum.ErrMismatch},
		"duplicate": {func(b *testbed.Bed) *storetest.Spoiled {
			return storetest.Spoil(&testbed.Alias{Store: b.Memory[0], As: "c"})
		}, storetest.Latency(0), quorum.ErrInvalidOption},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				slow := c.store(b)
				l := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), b.Spoil[0], b.Spoil[1], slow))
				slow.Set(storetest.Always(storetest.Latency(90*time.Millisecond), c.fault))
				if err := l.Check(t.Context()); !errors.Is(err, c.want) {
					t.Errorf("slightly slower: Check = %v", err)
				}
				slow.Set(storetest.Always(storetest.Latency(900*time.Millisecond), c.fault))
				if err := l.Check(fanout.Exhaustive(t.Context())); !errors.Is(err, c.want) {
					t.Errorf("much slower: the CLI's Check = %v", err)
				}
			})
		})
	}
}

func TestCheckCountsASlowStoreIfAnotherRejectsWrites(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		testbed.Must(t, l, "k")
		b.Settle()
		b.Inject(testbed.OnVerb(storetest.VerbAcquire, storetest.Fail(testbed.ErrDown)), 0)
		b.Inject(storetest.Always(storetest.Latency(300*time.Millisecond)), 2)
		if err := l.Check(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestCheckDoesNotWaitForAStoreWhoseWritesHang(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		testbed.Must(t, l, "k")
		b.Settle()
		b.Inject(testbed.OnVerb(storetest.VerbAcquire, storetest.Hang()), 0)
		began := time.Now()
		if err := l.Check(t.Context()); err != nil || time.Since(began) > 200*time.Millisecond {
			t.Errorf("Check = %v after %v", err, time.Since(began))
		}
	})
}

func TestListWaitsForASlowStoreThatDecides(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		b.Inject(storetest.Always(storetest.Fail(testbed.ErrDown)), 0)
		testbed.Must(t, l, "k", quorum.NoRenew())
		b.Settle()
		b.Heal(0)
		b.Inject(storetest.Always(storetest.Latency(300*time.Millisecond)), 2)
		if list, err := l.List(t.Context(), 0); err != nil || !list.Complete || len(list.Names) != 1 || list.Names[0].Verdict != quorum.VerdictHeld {
			t.Errorf("List = %+v, %v", list, err)
		}
	})
}
