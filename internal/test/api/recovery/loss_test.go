package recovery_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestLeaseExpiresByLocalClock(t *testing.T) {
	// After the acquisition, every call hangs.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(3 * time.Second))
		lease := testbed.Must(t, l, "k")
		start := time.Now()
		for _, sp := range b.Spoil {
			sp.Set(storetest.Always(storetest.Hang()))
		}
		<-lease.Context().Done()
		testbed.Within(t, "the loss", time.Since(start), 2968*time.Millisecond, 2968*time.Millisecond)
		if lease.Err() == nil || lease.Remaining() != 0 || !errors.Is(context.Cause(lease.Context()), quorum.ErrLost) {
			t.Errorf("after expiry: %v, %v remain, cause %v", lease.Err(), lease.Remaining(), context.Cause(lease.Context()))
		}
		for _, sp := range b.Spoil {
			sp.Set()
		}
		time.Sleep(5 * time.Second)
		if lease.Err() == nil {
			t.Error("a lost lease became valid again")
		}
	})
}

func TestLossReasons(t *testing.T) {
	for _, tc := range []struct {
		reason quorum.LossReason
		lose   func(t *testing.T, b *testbed.Bed, l *quorum.Locker)
		option quorum.Option
	}{
		{quorum.LostExpired, func(_ *testing.T, b *testbed.Bed, _ *quorum.Locker) {
			for _, sp := range b.Spoil {
				sp.Set(storetest.Always(storetest.Fail(nil)))
			}
		}, quorum.NoRenew()},
		{quorum.LostTakenOver, func(_ *testing.T, b *testbed.Bed, _ *quorum.Locker) { b.Steal("k", 0, 1, 2) }, quorum.RenewEvery(time.Second)},
		{quorum.LostQuorum, func(_ *testing.T, b *testbed.Bed, _ *quorum.Locker) { b.Wipe("k", 0, 1, 2) }, quorum.RenewEvery(time.Second)},
		{quorum.LostMaxHold, func(*testing.T, *testbed.Bed, *quorum.Locker) {}, quorum.MaxHold(2 * time.Second)},
		{quorum.LostHeartbeat, func(*testing.T, *testbed.Bed, *quorum.Locker) {}, quorum.Heartbeat(2 * time.Second)},
		{quorum.LostClosed, func(t *testing.T, _ *testbed.Bed, l *quorum.Locker) { _ = l.Close(t.Context()) }, quorum.RenewEvery(time.Second)},
	} {
		t.Run(tc.reason.String(), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker(quorum.TTL(3 * time.Second))
				lease := testbed.Must(t, l, "k", tc.option)
				b.Settle()
				tc.lose(t, b, l)
				time.Sleep(5 * time.Second)
				lost := (*quorum.LostError)(nil)
				if !errors.As(lease.Err(), &lost) || lost.Reason != tc.reason || lost.Token != lease.Token() {
					t.Errorf("the lease reports %v, want reason %q", lease.Err(), tc.reason)
				}
				if n := len(b.EventsOf(quorum.EventLost)); n != 1 {
					t.Errorf("the loss was reported %d times", n)
				}
			})
		})
	}
}

// The error alone must explain why the lease was not renewed.
func TestLostErrorIncludesRenewalFailure(t *testing.T) {
	for want, tc := range map[string]struct {
		option quorum.Option
		lose   func(b *testbed.Bed, c *testbed.JumpingClock)
	}{
		"a, b: dial tcp 10.0.0.7:6379: connect: connection refused; c granted": {quorum.Label("job"), func(b *testbed.Bed, _ *testbed.JumpingClock) {
			for _, i := range []int{0, 1} {
				b.Spoil[i].Set(storetest.Always(storetest.Fail(testbed.ErrDown)))
			}
		}},
		"not held":           {quorum.Label("job"), func(b *testbed.Bed, _ *testbed.JumpingClock) { b.Wipe("k", 0, 1, 2) }},
		"process was paused": {quorum.Label("job"), func(_ *testbed.Bed, c *testbed.JumpingClock) { c.Jump(time.Minute) }},
		"NoRenew is set":     {quorum.NoRenew(), func(*testbed.Bed, *testbed.JumpingClock) {}},
	} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			c := &testbed.JumpingClock{Start: time.Now()}
			lease := testbed.Must(t, b.Locker(quorum.WithClock(c)), "k", tc.option)
			b.Settle()
			tc.lose(b, c)
			time.Sleep(20 * time.Second)
			b.Settle()
			lost := b.EventsOf(quorum.EventLost)
			if err := lease.Err(); len(lost) != 1 || !strings.Contains(fmt.Sprint(err), want) || lost[0].Err.Error() != err.Error() {
				t.Errorf("lost by %v, events %v, want %q in both", err, lost, want)
			}
		})
	}
}

func TestLossOfVotesIsNotBlamedOnNoRenew(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, b.Locker(), "k", quorum.NoRenew())
		time.Sleep(time.Second)
		b.Wipe("k", 0, 1, 2)
		if err := lease.Extend(t.Context(), 10*time.Second); !strings.Contains(fmt.Sprint(err), "not held") {
			t.Errorf("Extend = %v, want the responses of the stores", err)
		}
	})
}

func TestMaxHold(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(time.Second), quorum.MaxHold(5*time.Second))
		start := time.Now()
		lease := testbed.Must(t, l, "k")
		<-lease.Context().Done()
		testbed.Within(t, "the hold", time.Since(start), 5*time.Second, 5*time.Second)
		time.Sleep(time.Second)
		b.CheckEmpty("k")
	})
}

func TestWarningPrecedesLeaseExpiry(t *testing.T) {
	// The connection is cut, so the warning comes from a local timer.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(10*time.Second), quorum.Expiring(3*time.Second))
		lease := testbed.Must(t, l, "k")
		for _, sp := range b.Spoil {
			sp.Set(storetest.Always(storetest.Hang()))
		}
		start := time.Now()
		synctest.Sleep(6897 * time.Millisecond)
		if n := len(b.EventsOf(quorum.EventExpiring)); n != 0 {
			t.Errorf("%d warnings too early", n)
		}
		synctest.Sleep(time.Millisecond)
		warned := b.EventsOf(quorum.EventExpiring)
		if len(warned) != 1 || warned[0].Left != 3*time.Second {
			t.Errorf("%v after the partition: %+v, want one warning 3 s before expiry", time.Since(start), warned)
		}
		<-lease.Context().Done()
	})
}

func TestVotesRevokedEarlyAreNoticedAtTheNextRenewal(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(30 * time.Second))
		start := time.Now()
		lease := testbed.Must(t, l, "k")
		b.Settle() // after a second, the holder watches its lock, and could repair one vote before the next is wiped
		b.Wipe("k", 0, 1, 2)
		select {
		case <-lease.Context().Done():
		case <-time.After(time.Minute):
		}
		testbed.Within(t, "the loss", time.Since(start), time.Second, 10100*time.Millisecond)
		b.Settle()
		if b.StoresHolding("k") != 2 {
			t.Errorf("%d stores hold the key: a lease without a quorum must not repair its votes", b.StoresHolding("k"))
		}
	})
}

func TestFailoverToAnEmptyReplica(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(9 * time.Second))
		lease := testbed.Must(t, l, "k")
		b.Settle()
		b.Wipe("k", 2)
		if _, err := b.Locker().TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("with one of three votes gone, a contender got %v", err)
		}
		b.Settle()
		b.Wipe("k", 1) // before a renewal could repair the first
		synctest.Sleep(3 * time.Second)
		if lease.Err() == nil {
			t.Error("the lease is still held with one of three votes")
		}
	})
}

func TestLossEventIsEmittedOnlyForLostLease(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(time.Second))
		given, lost := testbed.Must(t, l, "given"), testbed.Must(t, l, "lost")
		b.Settle()
		if err := given.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		b.Wipe("lost", 0, 1, 2)
		time.Sleep(3 * time.Second)
		_ = lost.Release(t.Context())
		b.Settle()
		events := b.EventsOf(quorum.EventLost)
		if len(events) != 1 || events[0].Key != "lost" {
			t.Errorf("loss events: %+v, want one for the lost key", events)
		}
		if !errors.Is(given.Err(), quorum.ErrReleased) || errors.Is(given.Err(), quorum.ErrLost) {
			t.Errorf("a released lease reports %v", given.Err())
		}
	})
}

// After a pause, the holder may check its context before any timer has fired.
func TestContextsAreCanceledAtTheFirstCheckAfterAPause(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		c := &testbed.JumpingClock{Start: time.Now()}
		l := b.Locker(quorum.WithClock(c))
		ended := func(what string, ctx context.Context) {
			t.Helper()
			select {
			case <-ctx.Done():
			default:
				t.Errorf("%s has not ended", what)
			}
			if ctx.Err() == nil {
				t.Errorf("%s has no error", what)
			}
		}
		lease := testbed.Must(t, l, "k").Context()
		err := l.Do(t.Context(), "other", func(ctx context.Context, _ *quorum.Lease) error {
			c.Jump(time.Hour)
			ended("the function's context", ctx)
			return nil
		})
		if !errors.Is(err, quorum.ErrLost) {
			t.Errorf("Do returned %v", err)
		}
		ended("the lease's context", lease)
	})
}
