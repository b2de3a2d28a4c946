package fanout

import (
	"context"
	"sync/atomic"
	"time"
)

// Until is like [All], but does not wait for the slowest stores. Once enough returns true for the
// replies so far, it waits a tenth of limit for the rest. Missing replies have [ErrPending].
//
// The remaining calls continue until limit has passed or ctx is done, because canceling a call can
// cost a healthy store its connection.
func Until[S Store, T any](
	ctx context.Context, limit time.Duration, stores []S, call func(context.Context, S) (T, error), enough func([]Reply[T]) bool,
) []Reply[T] {
	results := Start(ctx, limit, stores, call)
	replies := make([]Reply[T], len(stores))
	for i := range replies {
		replies[i].Err = ErrPending
	}
	deadline := time.Now().Add(limit)
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	waitsForAll := true
	for range stores {
		select {
		case r := <-results:
			replies[r.Store] = r
		case <-timeout.C:
			return replies
		case <-ctx.Done():
			return replies
		}
		if waitsForAll && enough(replies) {
			waitsForAll = false
			timeout.Reset(min(limit/10, time.Until(deadline)))
		}
	}
	return replies
}

// Start runs call for all stores concurrently, and returns a channel with the replies that the
// caller need not drain. The calls are canceled when limit has passed or ctx is done.
func Start[S Store, T any](ctx context.Context, limit time.Duration, stores []S, call func(context.Context, S) (T, error)) <-chan Reply[T] {
	limited, cancel := context.WithTimeout(ctx, limit)
	results := make(chan Reply[T], len(stores))
	var running atomic.Int32
	running.Store(int32(len(stores)) + 1)
	finish := func() {
		if running.Add(-1) == 0 {
			cancel()
		}
	}
	for i, s := range stores {
		go func() { // ends when the store returns
			defer finish()
			r := Try(limited, s, call)
			r.Store = i
			results <- r
		}()
	}
	finish()
	return results
}
