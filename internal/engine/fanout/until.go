package fanout

import (
	"context"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file has the variants of [All] for callers that do not need every store. For example, two of three stores respond
// within a millisecond and already decide the result. If the third hangs, All would wait for the whole timeout.

// Until is like [All], but does not wait for the slowest stores. Once enough returns true for the
// replies so far, it waits a tenth of limit for the rest. Missing replies have [ErrPending].
//
// The remaining calls continue until limit has passed, ctx is done or rest is closed, because
// canceling a call can cost a healthy store its connection.
func Until[S Store, T any](
	ctx context.Context, rest *Stragglers, limit time.Duration, stores []S,
	call func(context.Context, S) (T, error), enough func([]Reply[T]) bool,
) []Reply[T] {
	results, leave := Start(ctx, rest, limit, stores, call)
	defer leave()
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
// caller need not drain. The calls are canceled when limit has passed or ctx is done, or by rest
// after the caller has called leave.
func Start[S Store, T any](
	ctx context.Context, rest *Stragglers, limit time.Duration, stores []S, call func(context.Context, S) (T, error),
) (replies <-chan Reply[T], leave func()) {
	ctx, group := rest.Begin(ctx)
	results := make(chan Reply[T], len(stores))
	for i, s := range stores {
		group.Go(func() { // ends when the store returns
			limited, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			r := Try(limited, s, call)
			r.Store = i
			results <- r
		})
	}
	return results, group.Leave
}

// Enough is like [All], but for callers that can repeat the calls instead of waiting for a slow
// store. Once enough returns true for the replies so far, it waits for the rest only as long as a
// repetition would take. Missing replies then have [ErrPending].
//
// ctx ends only the wait. The calls continue until limit has passed, for the reason given at [Until].
func Enough[S Store, T any](
	ctx context.Context, rest *Stragglers, limit time.Duration, stores []S,
	call func(context.Context, S) (T, error), enough func([]Reply[T]) bool,
) []Reply[T] {
	begin := time.Now()
	replies := make([]Reply[T], len(stores))
	for i := range replies {
		replies[i].Err = ErrPending
	}
	if ctx.Err() != nil {
		return replies
	}
	results, leave := Start(context.WithoutCancel(ctx), rest, limit, stores, call)
	defer leave()
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	waitsForAll := true
	for range stores {
		select {
		case r := <-results:
			if o := stores[r.Store].Outcome(r.Err); (o == core.Unknown || o == core.Undelivered) && time.Since(begin) >= limit {
				r.Err = &TimeoutError{Limit: limit, Err: r.Err}
			}
			replies[r.Store] = r
		case <-timeout.C:
			for i := range replies {
				if waitsForAll && !replies[i].responded {
					replies[i].Err = &TimeoutError{Limit: limit}
				}
			}
			return replies
		case <-ctx.Done():
			return replies
		}
		if waitsForAll && enough(replies) {
			waitsForAll = false
			took := time.Since(begin)
			timeout.Reset(min(max(took, time.Millisecond), limit-took))
		}
	}
	return replies
}
