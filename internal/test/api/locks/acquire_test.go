package locks_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/storetest"
)

func TestTryAcquireIsOneAttemptInBoundedTime(t *testing.T) {
	t.Run("contention", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker()
			testbed.Must(t, l, "k")
			b.Settle()
			before := b.Calls(storetest.VerbAcquire)
			lease, err := l.TryAcquire(t.Context(), "k")
			if lease != nil || !errors.Is(err, quorum.ErrHeld) {
				t.Fatalf("TryAcquire of a held key = %v, %v, want nil and ErrHeld", lease, err)
			}
			if asked := b.Calls(storetest.VerbAcquire) - before; asked > 3 {
				t.Errorf("one attempt made %d calls to 3 stores", asked)
			}
		})
	})
	for name, fault := range map[string]storetest.Fault{
		"three stores that hang":                 storetest.Hang(),
		"three stores that ignore their context": storetest.Freeze(),
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker(quorum.TTL(2 * time.Second))
				for _, sp := range b.Spoil {
					sp.Set(storetest.Always(fault))
				}
				start := time.Now()
				_, err := l.TryAcquire(t.Context(), "k")
				testbed.Within(t, "TryAcquire", time.Since(start), 0, 3*500*time.Millisecond+50*time.Millisecond)
				if !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrHeld) {
					t.Errorf("TryAcquire = %v, want ErrNoQuorum", err)
				}
				for _, sp := range b.Spoil {
					sp.Thaw()
				}
				b.Settle()
				b.CheckEmpty("k")
			})
		})
	}
}

func TestContextBoundsTheWait(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(time.Second))
		testbed.Must(t, l, "k")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		_, err := l.Acquire(ctx, "k")
		testbed.Within(t, "Acquire", time.Since(start), 3*time.Second, 3050*time.Millisecond)
		if !errors.Is(err, quorum.ErrHeld) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("canceled wait for a held key = %v, want ErrHeld and the context's error", err)
		}
	})
	t.Run("a canceled context contacts no store", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_, err := b.Locker().Acquire(ctx, "k")
			if !errors.Is(err, context.Canceled) || b.Calls(storetest.VerbAcquire) != 0 {
				t.Errorf("Acquire with a canceled context = %v after %d calls, want Canceled and no calls", err, b.Calls(storetest.VerbAcquire))
			}
		})
	})
}

func TestWaitIsNotLimitedByTTL(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(time.Second))
		first := testbed.Must(t, l, "k")
		time.AfterFunc(3*time.Second, func() { _ = first.Release(context.Background()) })
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		start := time.Now()
		if _, err := l.Acquire(ctx, "k"); err != nil {
			t.Fatalf("the waiter got %v", err)
		}
		testbed.Within(t, "the wait", time.Since(start), 3*time.Second, 4*time.Second)
	})
}

func TestWaitLimitIsKept(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		testbed.Must(t, l, "k")
		for _, sp := range b.Spoil {
			sp.Set(storetest.Always(storetest.Latency(50 * time.Millisecond)))
		}
		for range 20 {
			start := time.Now()
			_, err := l.Acquire(t.Context(), "k", quorum.Wait(500*time.Millisecond))
			testbed.Within(t, "Acquire with Wait(500ms)", time.Since(start), 500*time.Millisecond, 620*time.Millisecond)
			if !errors.Is(err, quorum.ErrHeld) || !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("Acquire after Wait elapsed = %v, want ErrHeld and DeadlineExceeded", err)
			}
		}
	})
}

func TestSlowAcquisitionExpires(t *testing.T) {
	// All stores grant the lock, but too late for the lease to be valid.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(2*time.Second), quorum.CallLimit(2*time.Second), quorum.AskOrder(quorum.AllAtOnce))
		for _, sp := range b.Spoil {
			sp.Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.LateReply(1990*time.Millisecond)))
		}
		_, err := l.Acquire(t.Context(), "k")
		if !errors.Is(err, quorum.ErrExpired) {
			t.Fatalf("acquisition that took 1.99 s of a 2 s TTL = %v, want ErrExpired", err)
		}
		for _, sp := range b.Spoil {
			sp.Set()
		}
		b.Settle()
		b.CheckEmpty("k")
		if _, err := l.TryAcquire(t.Context(), "k"); err != nil {
			t.Errorf("the next client got %v", err)
		}
	})
}

// Stores that are slower than the TTL count as unavailable, whichever timeout ends the attempt.
func TestStoresSlowerThanTheTTLAreUnavailable(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(250*time.Millisecond), quorum.CallLimit(250*time.Millisecond), quorum.Drift(0, 0))
		for late := 130 * time.Millisecond; late < 240*time.Millisecond; late += soak.Pick[time.Duration](3, 1) * time.Millisecond {
			b.FaultAll(storetest.VerbAcquire, storetest.LateReply(late))
			if _, err := l.TryAcquire(t.Context(), late.String()); err != nil && testbed.MatchedErrors(err) != "ErrNoQuorum" {
				t.Errorf("responses after %v: %v, want the lock or ErrNoQuorum", late, err)
			}
		}
	})
}

func TestUnneededStoresGetNoRequest(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		order := b.QueryOrder("k")
		b.HoldAsContender("k", time.Minute, order[0], order[1], order[2])
		if _, err := b.Locker().TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
			t.Fatal(err)
		}
		b.Settle()
		for _, i := range order[3:] {
			if got := len(b.Spoil[i].Log(nil)); got != 0 {
				t.Errorf("store %d was not needed and saw %d calls", i, got)
			}
		}
		if got := b.Calls(storetest.VerbRelease); got != 0 {
			t.Errorf("%d releases were sent although all rejections were clean", got)
		}
	})
}

func TestOwnerIDsAreUniqueAndRandom(t *testing.T) {
	// Each acquisition uses 128 bits from crypto/rand.
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		seen := map[quorum.OwnerID]bool{}
		for i := range 1000 {
			lease := testbed.Must(t, l, fmt.Sprint(i))
			_ = lease
		}
		var or, and quorum.OwnerID
		for i := range and {
			and[i] = 0xff
		}
		for _, c := range b.Spoil[0].Log(storetest.Verbs(storetest.VerbAcquire)) {
			id := c.Request.Owner.ID
			if seen[id] {
				t.Fatalf("two acquisitions share an owner")
			}
			seen[id] = true
			for i := range id {
				or[i] |= id[i]
				and[i] &= id[i]
			}
		}
		for i := range or {
			if or[i] != 0xff || and[i] != 0 {
				t.Errorf("byte %d of the owners has constant bits: or %08b, and %08b", i, or[i], and[i])
			}
		}
	})
}

func TestDuplicatedRequestsOfOneAttemptAreGrantedOnce(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		for _, sp := range b.Spoil {
			sp.Pretend(func(l *quorum.Limits) { l.Doubles = true })
			sp.Set(storetest.Always(storetest.Double(20 * time.Millisecond)))
		}
		l := b.Locker()
		last := int64(0)
		for range 20 {
			lease := testbed.Must(t, l, "k")
			if lease.Token() <= last {
				t.Fatalf("token %d after %d", lease.Token(), last)
			}
			last = lease.Token()
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		b.Settle()
		b.CheckEmpty("k")
	})
}

func TestWaitEndsWhenUnsupportedServersRuleOutAQuorum(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		unsupported := storetest.Always(storetest.Fail(quorum.Undelivered(quorum.ErrUnsupported)))
		b.Spoil[0].Set(unsupported)
		b.Spoil[1].Set(storetest.Always(storetest.Fail(testbed.ErrDown)))
		l := b.Locker(quorum.Wait(time.Minute))
		if _, err := l.Acquire(t.Context(), "k"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with one unsupported server: %v, want a wait for the one that is down", err)
		}
		b.Spoil[1].Set(unsupported)
		slots, err := l.Slots("k", 2)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		job := func(context.Context, *quorum.Lease) error { return nil }
		_, slotErr := slots.Acquire(ctx)
		for name, err := range map[string]error{"Slots": slotErr, "Do": l.Do(ctx, "k", job), "Once": l.Once(ctx, "k", "1", job), "Elect": l.Elect(ctx, "k", job)} {
			if !errors.Is(err, quorum.ErrUnsupported) || !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v, want ErrUnsupported and ErrNoQuorum without a wait", name, err)
			}
		}
	})
}

func TestVotesOnSuccessAndFailure(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		order := b.QueryOrder("k")
		for n, i := range order {
			b.Spoil[i].Set(storetest.Always(storetest.Latency(time.Duration(n+4) * time.Millisecond)))
		}
		down := errors.New("connection refused")
		b.Spoil[order[1]].Set(storetest.Always(storetest.Latency(5*time.Millisecond), storetest.Fail(down)))
		l := b.Locker()
		lease := testbed.Must(t, l, "k")
		b.Settle()
		for n, i := range order {
			v := lease.Votes()[i]
			want := quorum.Vote{Store: string(rune('a' + i)), Outcome: quorum.OutcomeGranted, Token: lease.Token(), Took: time.Duration(n+4) * time.Millisecond}
			if n == 1 {
				want.Outcome, want.Token = quorum.OutcomeUnknown, 0
			}
			if v.Store != want.Store || v.Outcome != want.Outcome || v.Token != want.Token || v.Took != want.Took {
				t.Errorf("vote at query position %d is %+v, want %+v", n+1, v, want)
			}
			if (n == 1) != errors.Is(v.Err, down) {
				t.Errorf("vote at query position %d has error %v", n+1, v.Err)
			}
		}

		// Another client, which does not know yet that a store fails.
		_, err := b.Locker().TryAcquire(t.Context(), "k")
		op := (*quorum.OpError)(nil)
		if !errors.As(err, &op) || len(op.Votes) != 5 {
			t.Fatalf("%v does not have five votes", err)
		}
		want := []quorum.Outcome{quorum.OutcomeContended, quorum.OutcomeUnknown, quorum.OutcomeContended,
			quorum.OutcomeContended, quorum.OutcomeNotAsked} // three responses rule out an outage
		for n, i := range order {
			if op.Votes[i].Outcome != want[n] {
				t.Errorf("failed vote at query position %d is %v, want %v", n+1, op.Votes[i].Outcome, want[n])
			}
		}
	})
}

// A process reacquires a lock that it has just released, while two of five otherwise responsive
// stores have not yet applied the release.
func TestTryAcquireAfterOwnRelease(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		slow := storetest.On(testbed.ReleasesKey("job"), storetest.Latency(300*time.Millisecond))
		usual := storetest.Always(storetest.Latency(time.Millisecond))
		for _, sp := range b.Spoil {
			sp.Set(usual)
		}
		for _, i := range b.QueryOrder("job")[:2] {
			b.Spoil[i].Set(slow, usual)
		}
		ctx, stop := context.WithCancel(t.Context())
		var others sync.WaitGroup
		defer others.Wait()
		defer stop()
		for i := range 8 {
			others.Go(func() {
				for ctx.Err() == nil {
					if lease, err := l.Acquire(ctx, fmt.Sprint("other ", i)); err == nil {
						_ = lease.Release(ctx)
					}
				}
			})
		}
		time.Sleep(100 * time.Millisecond) // the stores' usual latency is known
		if err := testbed.Must(t, l, "job").Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		lease, err := l.TryAcquire(t.Context(), "job")
		if err != nil {
			t.Fatalf("the lock is free: %v", err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
