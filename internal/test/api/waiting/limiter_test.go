package waiting_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// requestedKeys returns the keys that appeared in any call to a store, sorted.
func requestedKeys(b *testbed.Bed) []string {
	var keys []string
	for _, sp := range b.Spoil {
		for _, c := range sp.Log(nil) {
			keys = append(keys, c.Request.Key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// acquireMany acquires and releases n different keys concurrently.
func acquireMany(ctx context.Context, l *quorum.Locker, n int) chan error {
	done := make(chan error, n)
	for i := range n {
		go func() {
			lease, err := l.Acquire(ctx, fmt.Sprint("name ", i))
			if err == nil {
				err = lease.Release(ctx)
			}
			done <- err
		}()
	}
	return done
}

func TestInFlightLimitsConcurrentAcquisitions(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.InFlight(2))
		for _, sp := range b.Spoil {
			sp.Set(storetest.Always(storetest.Hang()))
		}
		done := acquireMany(t.Context(), l, 9)
		synctest.Wait()
		if keys := requestedKeys(b); len(keys) != 2 {
			t.Errorf("requested %q with a limit of two", keys)
		}
		for _, sp := range b.Spoil {
			sp.Set()
			sp.Thaw()
		}
		for range cap(done) {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if keys := requestedKeys(b); len(keys) != cap(done) {
			t.Errorf("eventually requested %q", keys)
		}
	})
}

// An Acquire that is waiting for a limiter slot has not contacted any store. Its error is
// therefore neither contention nor an outage, and there is nothing to release.
func TestWaitForALimiterSlotIsBounded(t *testing.T) {
	for name, tc := range map[string]struct {
		end  func(cancel func(), l *quorum.Locker)
		wait quorum.Option
		want error
	}{
		"by its context": {func(cancel func(), _ *quorum.Locker) { cancel() }, quorum.Wait(time.Hour), context.Canceled},
		"by Wait":        {func(func(), *quorum.Locker) {}, quorum.Wait(100 * time.Millisecond), context.DeadlineExceeded},
		"by Close":       {func(_ func(), l *quorum.Locker) { go l.Close(context.Background()) }, quorum.Wait(time.Hour), quorum.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker(quorum.InFlight(1))
				for _, sp := range b.Spoil {
					sp.Set(storetest.Always(storetest.Hang()))
					defer sp.Thaw()
				}
				first := acquireMany(t.Context(), l, 1)
				synctest.Wait()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				failed := make(chan error, 1)
				go func() {
					_, err := l.Acquire(ctx, "late", tc.wait)
					failed <- err
				}()
				synctest.Wait()
				tc.end(cancel, l)
				err := <-failed
				if !errors.Is(err, tc.want) || errors.Is(err, quorum.ErrHeld) || errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("%v, want %v without store responses", err, tc.want)
				}
				if keys := requestedKeys(b); slices.Contains(keys, "late") {
					t.Errorf("requested %q", keys)
				}
				for _, sp := range b.Spoil {
					sp.Set()
					sp.Thaw()
				}
				<-first
			})
		})
	}
}

// An Acquire frees its limiter slot when its first attempt completes, whatever the result.
func TestWaiterHoldsNoLimiterSlot(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		holder, l := b.Locker(), b.Locker(quorum.InFlight(1))
		lease := testbed.Must(t, holder, "k")
		var waiters []chan error
		for range 3 {
			done := make(chan error, 1)
			waiters = append(waiters, done)
			go func() {
				mine, err := l.Acquire(t.Context(), "k")
				if err == nil {
					err = mine.Release(t.Context())
				}
				done <- err
			}()
		}
		time.Sleep(time.Second)
		if err := testbed.Must(t, l, "other").Release(t.Context()); err != nil {
			t.Error(err)
		}
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("%v, want ErrHeld", err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		for _, done := range waiters {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		testbed.Must(t, l, "k")
	})
}

// Releases have a separate limiter, and Close waits for a slot no longer than the call timeout.
func TestFullLimiterDoesNotBlockReleaseOrClose(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.InFlight(1))
		free, stuck, behind := testbed.Must(t, l, "free"), testbed.Must(t, l, "stuck"), testbed.Must(t, l, "behind")
		b.Settle()
		for _, sp := range b.Spoil {
			sp.Set(storetest.On(func(c storetest.Call) bool {
				return c.Verb == storetest.VerbAcquire || c.Request.Key == "stuck"
			}, storetest.Hang()))
		}
		waiting := acquireMany(t.Context(), l, 5)
		synctest.Wait()
		start := time.Now()
		if err := free.Release(t.Context()); err != nil {
			t.Error(err)
		}
		testbed.Within(t, "a release while acquisitions hang", time.Since(start), 0, 0)

		back := make(chan error, 2)
		go func() { back <- stuck.Release(t.Context()) }()
		synctest.Wait()
		go func() { back <- behind.Release(t.Context()) }()
		synctest.Wait()
		if n := b.StoresHolding("behind"); n != 3 {
			t.Fatalf("a second release was sent with a limit of one: held by %d stores", n)
		}
		closed := make(chan error)
		go func() { closed <- l.Close(t.Context()) }()
		if one, other := <-back, <-back; !errors.Is(errors.Join(one, other), quorum.ErrNoQuorum) || one != nil && other != nil {
			t.Errorf("released: %v, %v; want only one of them to hang", one, other)
		}
		testbed.Within(t, "a release by Close", time.Since(start), time.Second, time.Second)
		synctest.Wait() // it does not wait for a store that fails
		b.CheckEmpty("behind")
		for range cap(waiting) {
			if err := <-waiting; !errors.Is(err, quorum.ErrClosed) {
				t.Errorf("an acquisition during Close: %v", err)
			}
		}
		for _, sp := range b.Spoil {
			sp.Set()
			sp.Thaw()
		}
		if err := <-closed; err != nil {
			t.Error(err)
		}
		b.CheckEmpty("stuck")
	})
}
