package locks_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/storetest"
)

func TestLeaseEndsLocallyBeforeStoresRelease(t *testing.T) {
	// The lease has already ended locally when the first store receives the release.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		var lease *quorum.Lease
		early := 0
		for _, sp := range b.Spoil {
			sp.Set(storetest.On(storetest.Verbs(storetest.VerbRelease), storetest.Do(func() {
				if lease.Err() == nil || lease.Context().Err() == nil || lease.Remaining() != 0 {
					early++
				}
			})))
		}
		for range 1000 {
			lease = testbed.Must(t, l, "k")
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if early != 0 {
			t.Errorf("%d of 3000 releases arrived while the lease was still valid", early)
		}
	})
}

func TestRelease(t *testing.T) {
	t.Run("is idempotent", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker()
			lease := testbed.Must(t, l, "k")
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			b.Settle()
			other := testbed.Must(t, l, "k")
			b.Settle()
			calls := b.Calls(storetest.VerbRelease)
			errs := make(chan error, 10)
			for range 10 {
				go func() { errs <- lease.Release(t.Context()) }()
			}
			for range 10 {
				if err := <-errs; err != nil {
					t.Error(err)
				}
			}
			if got := b.Calls(storetest.VerbRelease); got != calls || other.Err() != nil || b.StoresHolding("k") != 3 {
				t.Errorf("%d further calls; the next holder reports %v and is in %d stores", got-calls, other.Err(), b.StoresHolding("k"))
			}
			if !errors.Is(lease.Err(), quorum.ErrReleased) || !errors.Is(context.Cause(lease.Context()), quorum.ErrReleased) {
				t.Errorf("a released lease reports %v, and its context %v", lease.Err(), context.Cause(lease.Context()))
			}
			if err := lease.Extend(t.Context(), 20*time.Second); !errors.Is(err, quorum.ErrReleased) {
				t.Errorf("Extend after Release = %v", err)
			}
		})
	})
	t.Run("works with a canceled context", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			lease := testbed.Must(t, b.Locker(quorum.TTL(30*time.Second)), "k")
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if err := lease.Release(ctx); err != nil {
				t.Error(err)
			}
			synctest.Wait()
			b.CheckEmpty("k")
		})
	})
	t.Run("a failing minority is reported but is not an error", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.ReleaseLimit(2 * time.Second))
			lease := testbed.Must(t, l, "k")
			b.Settle()
			b.Spoil[1].Set(storetest.On(storetest.Verbs(storetest.VerbRelease), storetest.Fail(errors.New("no route"))))
			if err := lease.Release(t.Context()); err != nil {
				t.Errorf("two of three stores responded: %v", err)
			}
			synctest.Wait()
			votes := lease.Votes()
			if votes[0].Outcome != quorum.OutcomeGranted || votes[1].Outcome != quorum.OutcomeUnknown || votes[1].Err == nil {
				t.Errorf("votes of the release: %+v", votes)
			}
			b.Spoil[1].Set()
			time.Sleep(2 * time.Second)
			b.CheckEmpty("k") // the Locker kept retrying
		})
	})
	t.Run("a failed release can be repeated", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(time.Minute), quorum.ReleaseLimit(time.Second))
			lease := testbed.Must(t, l, "k")
			b.Settle()
			for _, sp := range b.Spoil {
				sp.Set(storetest.On(storetest.Verbs(storetest.VerbRelease), storetest.Fail(nil)))
			}
			if err := lease.Release(t.Context()); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("no store responded: %v", err)
			}
			time.Sleep(2 * time.Second) // the locker has given up
			if len(b.EventsOf(quorum.EventReleaseFail)) != 3 {
				t.Errorf("%d failed releases were reported, want one per store", len(b.EventsOf(quorum.EventReleaseFail)))
			}
			for _, sp := range b.Spoil {
				sp.Set()
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Errorf("after the stores recovered: %v", err)
			}
			synctest.Wait()
			b.CheckEmpty("k")
		})
	})
	t.Run("a hanging store delays only its own call", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(2 * time.Second))
			lease := testbed.Must(t, l, "k")
			b.Settle()
			for _, sp := range b.Spoil {
				sp.Set(storetest.Always(storetest.Freeze()))
			}
			start := time.Now()
			err := lease.Release(t.Context())
			if !errors.Is(err, quorum.ErrNoQuorum) || !strings.Contains(err.Error(), "(0 granted, 2 needed: a, b, c: timed out)") {
				t.Errorf("three frozen stores: %v", err)
			}
			testbed.Within(t, "Release", time.Since(start), 0, 550*time.Millisecond)
			for _, sp := range b.Spoil {
				sp.Thaw()
			}
		})
	})
}

func TestReleaseAfterExpiryDoesNotAffectNextHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		stale := testbed.Must(t, l, "k", quorum.TTL(200*time.Millisecond), quorum.NoRenew())
		time.Sleep(300 * time.Millisecond)
		owner := testbed.Must(t, l, "k", quorum.TTL(10*time.Second))
		b.Settle()
		for range 2 {
			if err := stale.Release(t.Context()); !errors.Is(err, quorum.ErrLost) {
				t.Errorf("releasing a lost lease = %v, want ErrLost", err)
			}
		}
		if b.StoresHolding("k") != 3 || owner.Err() != nil {
			t.Errorf("the owner is in %d stores and reports %v", b.StoresHolding("k"), owner.Err())
		}
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("a third client got %v", err)
		}
	})
}

func TestLateReleaseDoesNotAffectLaterLease(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		first := testbed.Must(t, l, "k")
		b.Settle()
		for _, sp := range b.Spoil {
			sp.Set(storetest.On(storetest.Nth(storetest.VerbRelease, 1), storetest.DropReply(nil)))
		}
		_ = first.Release(t.Context())
		second := testbed.Must(t, l, "k")
		_ = first.Release(t.Context())
		time.Sleep(6 * time.Second) // the first renewal repairs the store that was skipped after its failure
		if b.StoresHolding("k") != 3 || second.Err() != nil {
			t.Errorf("the second lease is in %d stores and reports %v", b.StoresHolding("k"), second.Err())
		}
	})
}

func TestReleaseOfAnExpiredKey(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		lease := testbed.Must(t, l, "k")
		b.Settle()
		b.Wipe("k", 0, 1)
		calls := b.Calls(storetest.VerbRelease)
		start := time.Now()
		if err := lease.Release(t.Context()); err != nil {
			t.Errorf("vote missing in two stores and present in three: %v", err)
		}
		testbed.Within(t, "Release", time.Since(start), 0, 100*time.Millisecond)
		synctest.Wait()
		if got := b.Calls(storetest.VerbRelease) - calls; got != 5 {
			t.Errorf("one round of releases made %d calls", got)
		}
	})
}

func TestRenewalNeverRevivesReleasedLock(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		random := rand.New(rand.NewPCG(58, 1))
		l := b.Locker(quorum.TTL(30*time.Second), quorum.RenewEvery(time.Millisecond))
		for i := range soak.Pick(300, 2000) {
			for _, sp := range b.Spoil {
				sp.Set(storetest.Always(
					storetest.Latency(time.Duration(random.IntN(2500))*time.Microsecond),
					storetest.LateReply(time.Duration(random.IntN(2500))*time.Microsecond)))
			}
			key := fmt.Sprint("k", i%7)
			lease := testbed.Must(t, l, key)
			time.Sleep(time.Duration(random.IntN(10_000)) * time.Microsecond)
			if err := lease.Release(t.Context()); err != nil {
				t.Fatalf("cycle %d: %v", i, err)
			}
			time.Sleep(100 * time.Millisecond)
			if b.StoresHolding(key) != 0 {
				t.Fatalf("cycle %d: 100 ms after the release %d stores hold the key", i, b.StoresHolding(key))
			}
		}
		// No request is sent for a released lease.
		extends := b.Calls(storetest.VerbExtend)
		time.Sleep(time.Minute)
		if got := b.Calls(storetest.VerbExtend); got != extends {
			t.Errorf("%d extensions after the last release", got-extends)
		}
	})
}

func TestReleaseDuringARenewal(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(3 * time.Second))
		for _, sp := range b.Spoil {
			sp.Set(storetest.On(storetest.Verbs(storetest.VerbExtend), storetest.Latency(100*time.Millisecond)))
		}
		for range 100 {
			lease := testbed.Must(t, l, "k")
			time.Sleep(time.Second + 10*time.Millisecond)
			start := time.Now()
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			testbed.Within(t, "Release", time.Since(start), 0, 300*time.Millisecond)
			synctest.Wait()
			b.CheckEmpty("k")
		}
	})
}

// A late vote has too high a token, so a repair replaces it. If the lease released it first, a duplicate
// of that release would arrive when the lease depends on the repaired vote.
func TestRepairedVoteSurvivesDuplicatedReleases(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer time.Sleep(time.Minute)
		const late, cutOff = 2, 1
		b.RaiseCounter("k", late)
		v := b.View()
		v.Spoil[late].Set(
			storetest.On(storetest.Nth(storetest.VerbAcquire, 1), storetest.Latency(5*time.Millisecond)),
			storetest.On(storetest.Nth(storetest.VerbRelease, 1), storetest.Double(10*time.Second)),
		)
		l := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), v.Members()...))
		holder := testbed.Must(t, l, "k", quorum.AskOrder(quorum.AllAtOnce), quorum.TTL(3*time.Second))
		time.Sleep(4 * time.Second)
		v.Down(cutOff)
		time.Sleep(6100 * time.Millisecond)
		if err := holder.Err(); err != nil {
			t.Fatalf("the lease did not survive on the repaired vote: %v", err)
		}
		testbed.CheckSingleHolder(t, holder, b.Locker(quorum.AskOrder(quorum.AllAtOnce)), 0)
	})
}
