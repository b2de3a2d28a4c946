package httpconn_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/storekit/httpconn"
)

var errThrottled = errors.New("throttled")

func newThrottle(retryAfter time.Duration) *httpconn.Throttle {
	return &httpconn.Throttle{Rejected: func(err error) (time.Duration, bool) { return retryAfter, errors.Is(err, errThrottled) }}
}

func TestThrottledRequestIsRepeatedWithinItsDeadline(t *testing.T) {
	const second = time.Second
	for name, c := range map[string]struct {
		err               error
		retryAfter, limit time.Duration
		failures, sent    int
	}{
		"another error":            {errors.New("failed"), 0, second, 1, 1},
		"no Retry-After":           {errThrottled, 0, second, 2, 3},
		"always throttled":         {errThrottled, 0, time.Hour, 100, 6},
		"Retry-After in time":      {errThrottled, 2 * second, 5 * second, 2, 3},
		"Retry-After is too late":  {errThrottled, 2 * second, second, 1, 1},
		"Retry-After is excessive": {errThrottled, time.Hour, 2 * httpconn.MaxPause, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.limit)
				defer cancel()
				sent, earliest := 0, time.Now()
				err := newThrottle(c.retryAfter).Do(ctx, func() error {
					if time.Now().Before(earliest) {
						t.Errorf("a request was sent %v too early", time.Until(earliest))
					}
					earliest = time.Now().Add(min(c.retryAfter, httpconn.MaxPause))
					if sent++; sent > c.failures {
						return nil
					}
					return c.err
				})
				if sent != c.sent || (err == nil) != (c.sent > c.failures) || ctx.Err() != nil {
					t.Errorf("Do = %v after %d requests (context: %v), want %d before the deadline", err, sent, ctx.Err(), c.sent)
				}
			})
		})
	}
}

func TestRetryAfterDelaysLaterCalls(t *testing.T) {
	const second = time.Second
	for name, c := range map[string]struct {
		limit, longest, waits time.Duration
		want                  error
	}{
		"long timeout":  {5 * second, httpconn.MaxPause, 2 * second, nil},
		"short timeout": {second, httpconn.MaxPause, 0, errThrottled},
		"holder":        {second, httpconn.HolderPause(15 * second), second / 2, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				throttle, began := newThrottle(2*second), time.Now()
				first, cancel := context.WithTimeout(t.Context(), second)
				defer cancel()
				_ = throttle.Do(first, func() error { return errThrottled })
				ctx, cancel := context.WithTimeout(t.Context(), c.limit)
				defer cancel()
				if err := throttle.Admit(ctx, c.longest); !errors.Is(err, c.want) || time.Since(began) != c.waits {
					t.Errorf("Admit = %v after %v, want %v after %v", err, time.Since(began), c.want, c.waits)
				}
			})
		})
	}
}
