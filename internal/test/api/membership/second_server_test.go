package membership_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// inUsedSet runs f with three stores that can lose data, and that have granted a lock.
func inUsedSet(t *testing.T, f func(t *testing.T, b *testbed.Bed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		l := b.Locker()
		b.AcquireAbove(l, "first", 0)
		closeNow(t, l)
		f(t, b)
	})
}

func closeNow(t *testing.T, l *quorum.Locker) {
	t.Helper()
	if err := l.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// emptyServer returns a store that begins in quarantine, like a new server.
func emptyServer(name string) *memstore.Store {
	s := memstore.New(name, memstore.WithClock(clock.Go()), memstore.Forgetful())
	s.Restart(false)
	return s
}

// withOtherC returns the bed's set as a client sees it that reaches another server as c.
func withOtherC(b *testbed.Bed, c quorum.Store) *quorum.CombinedStore {
	return testbed.MustCombine(b.T, quorum.Consensus(), b.Spoil[0], b.Spoil[1], c)
}

// countHolders lets clients try a key 50 ms apart, which is before a lease requests its spare vote.
func countHolders(t *testing.T, key string, clients ...*quorum.Locker) (holders int) {
	for _, l := range clients {
		if lease, err := l.TryAcquire(t.Context(), key); err == nil {
			holders++
			defer lease.Release(t.Context())
		}
		time.Sleep(50 * time.Millisecond)
	}
	return holders
}

// requireOneHolder lets clients compete for a new key every pause, for a duration.
func requireOneHolder(t *testing.T, duration, pause time.Duration, clients ...*quorum.Locker) {
	t.Helper()
	for n := range duration / pause {
		if holders := countHolders(t, fmt.Sprint("job-", int(n)), clients...); holders != 1 {
			t.Fatalf("key %d had %d holders", n, holders)
		}
		time.Sleep(pause)
	}
}

// disputes returns the stores for which a second server was reported.
func disputes(b *testbed.Bed) (stores []string) {
	for _, e := range b.EventsOf(quorum.EventAdvice) {
		if quorum.OutcomeOf(e.Err) == quorum.OutcomeQuarantined && !slices.Contains(stores, e.Store) {
			stores = append(stores, e.Store)
		}
	}
	return stores
}

func TestSecondServerAdmitsNoSecondHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		requireOneHolder(t, 5*time.Minute, 2*time.Second, b.Locker(), b.LockerOf(withOtherC(b, emptyServer("c"))))
		if got := disputes(b); !slices.Equal(got, []string{"c"}) {
			t.Errorf("disputes were reported for %q, want c", got)
		}
	})
}

func TestSecondServerAdmitsNoSecondShortLivedHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		other := withOtherC(b, emptyServer("c"))
		for n := range 20 {
			clients := []*quorum.Locker{b.Locker(), b.LockerOf(other)}
			if n%3 == 0 {
				slices.Reverse(clients)
			}
			if holders := countHolders(t, fmt.Sprint("job-", n), clients...); holders != 1 {
				t.Fatalf("job %d had %d holders", n, holders)
			}
			closeNow(t, clients[0])
			closeNow(t, clients[1])
			time.Sleep(time.Hour)
		}
	})
}

// List begins the quarantine of an empty server, but does not tell the other stores about it.
func TestSecondServerWhoseQuarantinePassedUnnoticedStartsAnother(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		right, wrong := b.Locker(), b.LockerOf(withOtherC(b, emptyServer("c")))
		if _, err := wrong.List(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		b.AcquireAbove(right, "warm", 0)
		requireOneHolder(t, 20*time.Second, 100*time.Millisecond, right, wrong)
	})
}

func TestServersThatAreFirstUsedSimultaneouslyAreDistinguished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		other := storetest.Spoil(memstore.New("c", memstore.WithClock(clock.Go()), memstore.Forgetful()))
		defer other.Close()
		for _, s := range append(b.Spoil[:3:3], other) {
			s.Set(storetest.Always(storetest.Latency(10 * time.Millisecond)))
		}
		right, wrong := b.Locker(), b.LockerOf(withOtherC(b, other))
		go countHolders(t, "one", right)
		countHolders(t, "two", wrong)
		time.Sleep(time.Minute)
		requireOneHolder(t, time.Minute, 2*time.Second, right, wrong)
		closeNow(t, wrong)
	})
}

func TestSecondServerInANestedSetAdmitsNoSecondHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		group := func(third string) quorum.Store {
			var members []quorum.Store
			for _, name := range []string{"a", "b", third} { // the groups share two names
				members = append(members, memstore.New(name, memstore.WithClock(clock.Go()), memstore.Forgetful()))
			}
			return testbed.MustCombine(t, quorum.Consensus(), members...)
		}
		d, e := group("d"), group("e")
		right := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), b.Set, d, e))
		wrong := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), withOtherC(b, emptyServer("c")), d, e))
		requireOneHolder(t, 4*time.Minute, 2*time.Second, right, wrong)
		if got := disputes(b); !slices.Equal(got, []string{"c"}) {
			t.Errorf("disputes were reported for %q, want c", got)
		}
	})
}

// The only store that knows the second server responds after the first server has been accepted.
func TestSlowStoreOverturnsAnAcceptedServer(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		b.Spoil[1].Set(storetest.Always(storetest.Fail(quorum.Undelivered(errors.New("connection refused")))))
		wrong := b.LockerOf(withOtherC(b, emptyServer("c")))
		countHolders(t, "other", wrong)
		closeNow(t, wrong)
		b.Spoil[0].Set(storetest.On(storetest.Verbs(storetest.VerbValue), storetest.Latency(400*time.Millisecond)))
		if _, err := b.Locker().TryAcquire(t.Context(), "job"); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("a and the superseded c granted the lock: %v", err)
		}
		time.Sleep(10 * time.Second)
		if got := disputes(b); !slices.Equal(got, []string{"c"}) {
			t.Errorf("disputes were reported for %q, want c", got)
		}
	})
}

func TestSecondServerIsReportedToBothSidesAndHeals(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		right, wrong := b.Locker(), b.LockerOf(withOtherC(b, emptyServer("c")))
		countHolders(t, "job", wrong)
		for _, l := range []*quorum.Locker{right, wrong} {
			if err := l.Check(t.Context()); !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), "same address, database and prefix") {
				t.Errorf("Check returned %v", err)
			}
			b.Settle()
			status, err := l.Inspect(t.Context(), "job")
			if err != nil || quorum.OutcomeOf(status.Stores[2].Err) != quorum.OutcomeQuarantined || status.Spare != 0 {
				t.Errorf("Inspect returned %+v, %v", status, err)
			}
		}
		closeNow(t, wrong)
		requireOneHolder(t, 100*time.Second, 5*time.Second, right)
		if err := right.Check(t.Context()); err != nil {
			t.Errorf("Check fails with one server: %v", err)
		}
		b.Spoil[0].Set(storetest.Always(storetest.Fail(quorum.Undelivered(errors.New("connection refused")))))
		requireOneHolder(t, 5*time.Second, time.Second, right)
	})
}

func TestRollingRestartOfEmptyServersIsNoDispute(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		one, two := b.Locker(), b.Locker()
		for range 2 {
			for _, server := range b.Memory {
				server.Restart(false)
				if _, err := one.Inspect(t.Context(), "job"); err != nil { // begins the quarantine
					t.Fatal(err)
				}
				requireOneHolder(t, 62*time.Second, 2*time.Second, one, two)
			}
		}
		if got := disputes(b); got != nil {
			t.Errorf("disputes were reported for %q", got)
		}
	})
}

func TestRestoreOfAnOutdatedNumberIsNoDispute(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		l, r := b.Locker(), b.Request(lockvalue.RosterKey)
		r.Keep = time.Hour
		backup, _, _ := b.Memory[2].SwapValue(t.Context(), r, "", "")
		b.Memory[2].Restart(false)
		requireOneHolder(t, 2*time.Minute, 5*time.Second, l)
		for range 2 {
			current, _, _ := b.Memory[2].SwapValue(t.Context(), r, "", "")
			if now, _, err := b.Memory[2].SwapValue(t.Context(), r, current, backup); err != nil || now != backup || current == backup {
				t.Fatalf("replacing %q by %q left %q: %v", current, backup, now, err)
			}
			b.Memory[2].Restart(true)
			requireOneHolder(t, 2*time.Minute, 5*time.Second, l)
		}
		if status, _ := l.Inspect(t.Context(), "job"); disputes(b) != nil || status.Spare != 1 {
			t.Errorf("disputes were reported for %q, and the status is %+v", disputes(b), status)
		}
	})
}

// Each process exits long before the updates of the stores would have finished in the background.
func TestShortLivedClientsRecoverADistantServer(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		b.Memory[2].Restart(false)
		if _, err := b.Locker().List(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for _, s := range b.Spoil {
			s.Set(storetest.Always(storetest.Latency(100 * time.Millisecond)))
		}
		for range 3 {
			time.Sleep(time.Hour)
			l := b.Locker()
			countHolders(t, "job", l)
			closeNow(t, l)
		}
		if state, err := b.Memory[2].Inspect(t.Context(), b.Request("job")); err != nil || state.Quarantine {
			t.Errorf("c is still in quarantine: %+v, %v", state, err)
		}
	})
}

func TestWarmLockReadsNoNumbers(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		token := b.AcquireAbove(l, "job", 0)
		before := b.Calls(storetest.VerbValue, storetest.VerbReadStep)
		for range 20 {
			token = b.AcquireAbove(l, "job", token)
		}
		if extra := b.Calls(storetest.VerbValue, storetest.VerbReadStep) - before; extra != 0 {
			t.Errorf("20 locks made %d further requests", extra)
		}
	})
}
