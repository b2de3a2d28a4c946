package operations_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestForceTakesTheLockAndIdentifiesItself(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		theirs, mine := b.Locker(), b.Locker(quorum.Label("operator"))
		old := b.Take(theirs, "k")
		lease, err := mine.Force(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if lease.Token() <= old.Token() {
			t.Errorf("token %d is not above %d", lease.Token(), old.Token())
		}
		synctest.Sleep(6 * time.Second) // the renewal interval is 5 s
		lost := (*quorum.LostError)(nil)
		if cause := context.Cause(old.Context()); !errors.As(cause, &lost) || lost.Reason != quorum.LostForced || !strings.Contains(lost.By, "operator") {
			t.Errorf("the old lease ended with %v, want forced by the operator", cause)
		}
		told := b.EventsOf(quorum.EventLost)
		if len(told) != 1 || !strings.Contains(told[0].Label, "operator") {
			t.Errorf("loss events: %v, want one that names the operator", told)
		}
		synctest.Sleep(time.Minute)
		for i := range 3 {
			h := b.Holders(i, "k")
			if len(h) != 1 || h[0].Token != lease.Token() {
				t.Errorf("store %d is held by %v, want only the new lease", i, h)
			}
		}
		if err := lease.Err(); err != nil {
			t.Errorf("the new lease: %v", err)
		}
	})
}

func TestForceRemovesReaders(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		locks := b.Locker()
		one, two := b.Take(locks, "k", quorum.Shared()), b.Take(locks, "k", quorum.Shared())
		if _, err := locks.Force(t.Context(), "k", quorum.Shared()); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("Force with Shared = %v, want ErrInvalidOption", err)
		}
		if _, err := locks.Force(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		for _, r := range []*quorum.Lease{one, two} {
			if err := r.Extend(t.Context(), 30*time.Second); !errors.Is(err, quorum.ErrLost) {
				t.Errorf("Extend by a reader after Force = %v, want ErrLost", err)
			}
		}
	})
}

func TestPreviousReportsReleaseOrExpiry(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		locks := b.Locker(quorum.TTL(10 * time.Second))
		first := b.Take(locks, "k")
		if p := first.Previous(); p != quorum.PreviousUnknown {
			t.Errorf("before the first holder: %s, want unknown", p)
		}
		if err := first.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		second := b.Take(locks, "k", quorum.NoRenew())
		if p := second.Previous(); p != quorum.PreviousReleased {
			t.Errorf("after a release: %s, want released", p)
		}
		time.Sleep(11 * time.Second) // as after a crash
		third := b.Take(locks, "k")
		if p := third.Previous(); p != quorum.PreviousExpired {
			t.Errorf("after a crash: %s, want expired", p)
		}
	})
}

func TestMinHoldDelaysRelease(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		locks := b.Locker()
		lease := b.Take(locks, "k", quorum.MinHold(10*time.Second))
		start := time.Now()
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		if time.Since(start) != 0 || !errors.Is(lease.Err(), quorum.ErrReleased) {
			t.Errorf("Release took %v and the lease reports %v, want no delay and ErrReleased", time.Since(start), lease.Err())
		}
		time.Sleep(9900 * time.Millisecond)
		if n := b.StoresHolding("k"); n < 2 {
			t.Errorf("%d stores hold the key just before MinHold elapses, want a quorum", n)
		}
		synctest.Sleep(200 * time.Millisecond)
		if n := b.StoresHolding("k"); n != 0 {
			t.Errorf("%d stores hold the key after MinHold", n)
		}
		if n := len(b.EventsOf(quorum.EventReleased)); n != 1 {
			t.Errorf("%d release events, want 1", n)
		}
	})
}

func TestMinHoldSurvivesClose(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		locks := b.Locker()
		b.Take(locks, "k", quorum.MinHold(10*time.Second))
		start := time.Now()
		if err := locks.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if d := time.Since(start); d != 10*time.Second {
			t.Errorf("Close took %v, want 10s", d)
		}
		if n := b.StoresHolding("k"); n != 0 {
			t.Errorf("%d stores hold the key after Close", n)
		}
	})
}

// Three schedulers, whose clocks differ by 5 s, start the same job, which takes no time.
func TestTickRunsOnce(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		for tick := range 3 {
			ran := 0
			for scheduler := range 3 {
				if scheduler > 0 {
					time.Sleep(2500 * time.Millisecond)
				}
				locks := b.Locker(quorum.MinHold(10 * time.Second))
				lease, err := locks.TryAcquire(t.Context(), "tick")
				if errors.Is(err, quorum.ErrHeld) {
					continue
				}
				if err != nil {
					t.Fatal(err)
				}
				ran++
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
			}
			if ran != 1 {
				t.Errorf("tick %d ran %d times, want once", tick, ran)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestInProcessStoresCannotHandOver(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		locks := b.Locker()
		lease := b.Take(locks, "k")
		if _, err := lease.Marshal(); !errors.Is(err, quorum.ErrUnsupported) || lease.Err() != nil {
			t.Errorf("Marshal: %v, and the lease is %v; want ErrUnsupported and held", err, lease.Err())
		}
	})
}

func TestAttemptThatAForceOvertakesReportsNoOutage(t *testing.T) {
	for name, c := range map[string]struct {
		cancelAfter time.Duration
		options     []quorum.Option
	}{
		"single attempt":               {time.Hour, []quorum.Option{quorum.Wait(0)}},
		"canceled before next attempt": {time.Millisecond, nil},
		"canceled during next attempt": {-1, nil},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				defer b.Settle()
				other := b.Request("other")
				other.Owner.ID[0] = 1
				base, err := b.Memory[0].Acquire(t.Context(), other)
				if err != nil {
					t.Fatal(err)
				}
				for i, store := range b.Memory { // the tokens differ, so an attempt must confirm the highest
					r := b.Request("k")
					r.Owner.ID[0], r.Floor = 1, base.Token+int64(1000*i)
					if _, err := store.Acquire(t.Context(), r); err != nil {
						t.Fatal(err)
					}
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				for i, store := range b.Memory {
					overtake := storetest.Do(func() {
						r := b.Request("k")
						r.Owner.ID[0], r.Kind = 2, quorum.KindForce
						if _, err := store.Acquire(t.Context(), r); err != nil {
							t.Error(err)
						}
						if c.cancelAfter > 0 {
							time.AfterFunc(c.cancelAfter, cancel)
						}
					})
					isRetry := func(call storetest.Call) bool { return call.Verb == storetest.VerbAcquire && call.N > 1 }
					b.Spoil[i].Set(testbed.OnVerb(storetest.VerbExtend, overtake),
						storetest.On(isRetry, storetest.Do(cancel), storetest.Latency(10*time.Millisecond)))
				}
				_, err = b.Locker().Force(ctx, "k", c.options...)
				if !errors.Is(err, quorum.ErrHeld) || errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("Force = %v, want ErrHeld and no ErrNoQuorum", err)
				}
			})
		})
	}
}
