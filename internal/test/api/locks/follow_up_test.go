package locks_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

func nothing(context.Context, *quorum.Lease) error { return nil }

// The holder returns after a second. Its key is requested again meanwhile, by its function or by another goroutine.
func TestOnlyFollowUpWorkWaitsForItsHolder(t *testing.T) {
	type derivation = func(context.Context) (context.Context, context.CancelFunc)
	same := func(ctx context.Context) (context.Context, context.CancelFunc) { return ctx, func() {} }
	timed := func(ctx context.Context) (context.Context, context.CancelFunc) {
		return context.WithTimeout(ctx, time.Minute)
	}
	detached := func(derive derivation) derivation {
		return func(ctx context.Context) (context.Context, context.CancelFunc) {
			return derive(context.WithoutCancel(ctx))
		}
	}
	slotOf := func(ctx context.Context, l *quorum.Locker, fn lockedFunc, o quorum.Option) error {
		slots, _ := l.Slots("k", 1)
		return slots.Do(ctx, func(ctx context.Context, s *quorum.Slot) error { return fn(ctx, s.Lease()) }, o)
	}
	do := func(ctx context.Context, l *quorum.Locker, fn lockedFunc, o quorum.Option) error {
		return l.Do(ctx, "k", fn, o)
	}
	once := func(ctx context.Context, l *quorum.Locker, fn lockedFunc, o quorum.Option) error {
		return l.Once(ctx, "k", "1", fn, o)
	}
	all := func(ctx context.Context, l *quorum.Locker, _ lockedFunc, o quorum.Option) error {
		_, err := l.AcquireAll(ctx, []string{"j", "k"}, o)
		return err
	}
	type runner = func(context.Context, *quorum.Locker, lockedFunc, quorum.Option) error
	forever, limit := quorum.WaitForever(), quorum.Wait(time.Minute)
	for primitive, p := range map[string]struct{ hold, request runner }{
		"Do": {do, do}, "Once": {do, once}, "AcquireAll": {do, all}, "Slots": {slotOf, slotOf},
	} {
		for _, tc := range []struct {
			name     string
			derive   derivation
			option   quorum.Option
			deadline time.Duration // of the holder
			waits    bool          // in another goroutine
		}{
			{"detached", detached(same), forever, 0, true},
			{"detached with Wait", detached(same), limit, 0, true},
			{"detached with a timeout", detached(timed), forever, time.Hour, true},
			{"detached single attempt", detached(same), quorum.Wait(0), 0, false},
			{"the holder's context", same, forever, 0, false},
			{"the holder's context with Wait", same, limit, 0, false},
			{"a child", context.WithCancel, forever, 0, false},
			{"a child with the holder's deadline", context.WithCancel, limit, time.Hour, false},
		} {
			t.Run(primitive+"/"+tc.name, func(t *testing.T) {
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					l, outer, later := b.Locker(), t.Context(), make(chan error, 1)
					if tc.deadline > 0 {
						var cancel context.CancelFunc
						outer, cancel = context.WithTimeout(outer, tc.deadline)
						defer cancel()
					}
					_ = p.hold(outer, l, func(ctx context.Context, _ *quorum.Lease) error {
						request := func() error {
							ctx, cancel := tc.derive(ctx)
							defer cancel()
							return p.request(ctx, l, nothing, tc.option)
						}
						start := time.Now()
						if err := request(); !errors.Is(err, quorum.ErrHeld) || time.Since(start) > 0 {
							t.Errorf("the nested call returned %v after %v", err, time.Since(start))
						}
						go func() { later <- request() }() // exits once the holder has returned
						if time.Sleep(time.Second); (len(later) == 0) != tc.waits {
							t.Errorf("the other goroutine waits: %v", !tc.waits)
						}
						return nil
					}, forever)
					if err := <-later; (err == nil) != tc.waits || errors.Is(err, quorum.ErrHeld) == tc.waits {
						t.Errorf("the other goroutine got %v", err)
					}
				})
			})
		}
	}
}

// The writer waits for the outer reader, so an inner reader that queues behind the writer deadlocks.
func TestNestedReaderWithATimeoutDoesNotWaitBehindAWriter(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		outer := testbed.Must(t, l, "k", quorum.Shared())
		writer := make(chan error, 1)
		go func() { writer <- b.Locker().Do(t.Context(), "k", nothing) }() // exits after the outer release
		time.Sleep(2 * time.Second)
		ctx, cancel := context.WithTimeout(outer.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		if err := l.Do(ctx, "k", nothing, quorum.Shared()); time.Since(start) > time.Second {
			t.Errorf("the nested reader returned after %v: %v", time.Since(start), err)
		}
		_ = outer.Release(t.Context())
		<-writer
	})
}

func TestNestedCallInTheHoldersGoroutineDoesNotHang(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		outer := testbed.Must(t, l, "k")
		defer time.AfterFunc(10*time.Minute, func() { _ = l.Close(context.Background()) }).Stop()
		start := time.Now()
		if err := l.Do(context.WithoutCancel(outer.Context()), "k", nothing); time.Since(start) > 0 {
			t.Errorf("the nested call returned %v after %v, when the test closed the Locker", err, time.Since(start))
		}
	})
}

func TestDetachedWorkUnderAnotherLockWaitsForItsHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l, result := b.Locker(), make(chan error, 1)
		followUp := func(ctx context.Context, _ *quorum.Lease) error { return l.Do(ctx, "k", nothing) }
		_ = l.Do(t.Context(), "k", func(ctx context.Context, _ *quorum.Lease) error {
			go func() { result <- l.Do(context.WithoutCancel(ctx), "other", followUp) }() // exits once the holder has returned
			time.Sleep(time.Second)
			return nil
		})
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
