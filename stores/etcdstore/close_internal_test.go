package etcdstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopCleanupHonorsItsContext(t *testing.T) {
	for limit, want := range map[time.Duration]time.Duration{100 * time.Millisecond: 100 * time.Millisecond, time.Hour: 2 * sweepGrace} {
		synctest.Test(t, func(t *testing.T) {
			s := &Store{logins: newLogins(nil, nil, nil)}
			s.counterSweeper, s.valueSweeper = newSweeper(s, "", "", nil), newSweeper(s, "", "", nil)
			for _, w := range []*sweeper{s.counterSweeper, s.valueSweeper} {
				w.started.Store(true)
				w.background.Start(time.Minute, func(ctx context.Context) { <-ctx.Done() })
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			began := time.Now()
			s.StopCleanup(ctx)
			if err := s.Close(); err != nil || time.Since(began) != want {
				t.Errorf("StopCleanup and Close took %v (%v), want %v", time.Since(began), err, want)
			}
		})
	}
}

func TestStopCleanupHonorsItsContextDuringAnEarlyLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = closeLimit / 10
		token := unsignedJWT(time.Now().Add(time.Minute))
		hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		s := &Store{logins: newLogins(hang, nil, func() string { return token })}
		s.counterSweeper, s.valueSweeper = newSweeper(s, "", "", nil), newSweeper(s, "", "", nil)
		s.logins.refreshEarly(t.Context(), s.logins.upcoming(), s.logins.observeToken(), 1)
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		start := time.Now()
		s.StopCleanup(ctx)
		if err := s.Close(); err != nil || time.Since(start) != limit {
			t.Errorf("Close = %v after %v, want %v", err, time.Since(start), limit)
		}
	})
}
