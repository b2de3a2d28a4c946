package mw_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/storetest"
)

func TestTickRunsOnceAndAgainAfterAFailure(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		at, ran, failure := time.Now(), 0, errors.New("job failed")
		for i, want := range []error{failure, nil, nil} { // three machines, one after another
			err := mw.Tick(t.Context(), locks, "job", at, at.Add(time.Minute), func(ctx context.Context) error {
				ran++
				if mw.Lease(ctx).Key() != "job" {
					t.Error("the context does not carry the lease")
				}
				return want
			})
			if !errors.Is(err, want) || ran != min(i+1, 2) {
				t.Errorf("machine %d: %v after %d runs", i, err, ran)
			}
		}
	})
}

// In this test, a job runs from before one tick until the next.
func TestMissedTickIsReported(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		holder := take(t, locks, "job")
		at := time.Now().Add(time.Minute)
		err := mw.Tick(t.Context(), locks, "job", at, at.Add(time.Minute), func(context.Context) error { return nil })
		if !errors.Is(err, quorum.ErrNotRun) || errors.Is(err, quorum.ErrHeld) {
			t.Errorf("Tick = %v, want ErrNotRun, which schedulers log as an error", err)
		}
		if err := holder.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestTickWaitIsBounded(t *testing.T) {
	never := func(context.Context) error { return errors.New("ran without the lock") }
	inBubble(t, func(t *testing.T, locks *quorum.Locker, store *storetest.Spoiled) {
		holder := take(t, locks, "job")
		at := time.Now()
		err := mw.Tick(t.Context(), locks, "job", at, at.Add(time.Hour), never)
		if !errors.Is(err, quorum.ErrNotRun) || !errors.Is(err, quorum.ErrHeld) || time.Since(at) != time.Hour {
			t.Errorf("job running elsewhere for an hour: Tick = %v after %v", err, time.Since(at))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		at = time.Now()
		if err := mw.Tick(ctx, locks, "job", at, at.Add(time.Hour), never); !errors.Is(err, context.DeadlineExceeded) || time.Since(at) != time.Minute {
			t.Errorf("context with a one-minute timeout: Tick = %v after %v", err, time.Since(at))
		}
		if err := holder.Release(t.Context()); err != nil {
			t.Error(err)
		}
		store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
		at = time.Now()
		err = mw.Tick(t.Context(), locks, "job", at, at.Add(time.Hour), never)
		if !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrHeld) || time.Since(at) > 6*time.Minute {
			t.Errorf("outage: Tick = %v after %v", err, time.Since(at))
		}
		store.Set()
	})
}

func TestTickRejectsANilContext(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		var ctx context.Context
		if err := mw.Tick(ctx, locks, "job", time.Now(), time.Now(), func(context.Context) error { return nil }); !errors.Is(err, quorum.ErrNotRun) {
			t.Errorf("Tick = %v, want ErrNotRun", err)
		}
	})
}

func TestRunningTick(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		check := func(holder string, want time.Time) {
			if got, err := mw.RunningTick(t.Context(), locks, "job"); err != nil || !got.Equal(want) {
				t.Errorf("%s: RunningTick = %v, %v; want %v", holder, got, err, want)
			}
		}
		check("no holder", time.Time{})
		start := time.Now()
		time.Sleep(3 * time.Second)
		at := start.Add(-time.Hour)
		if err := errors.Join(
			mw.Tick(t.Context(), locks, "job", at, start.Add(time.Hour), func(context.Context) error { check("late run", at); return nil }),
			locks.Do(t.Context(), "job", func(context.Context, *quorum.Lease) error { check("holder without a tick", start); return nil }),
		); err != nil {
			t.Error(err)
		}
	})
}
