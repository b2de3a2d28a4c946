package kvstore

import (
	"context"
	"maps"
	"slices"

	"github.com/quorumlock/quorum"
	batching "github.com/quorumlock/quorum/internal/batch"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/request"
)

// This file records which owner a key's watchers poll for. That is the last one to have sent a request,
// or an earlier one if the last has stopped waiting.

// waiter describes an owner's last request that waits for a key.
type waiter struct {
	id     core.ID
	wait   quorum.WaitKind
	origin batching.Origin
}

// isKnownToWait is false for an owner that can give up without notice, whose record would never be removed.
func (w waiter) isKnownToWait() bool { return w.origin.Abandoned != nil && !w.origin.IsAbandoned() }

// noteWaiter records a request that waits. A watch may start after the request.
func (s *Store) noteWaiter(ctx context.Context, r *quorum.Request) {
	if r.Wait == quorum.WaitNone {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiters) >= maxCached+len(s.watchers) {
		maps.DeleteFunc(s.waiters, func(key string, _ []waiter) bool { return s.watchers[key] == nil })
	}
	latest := waiter{core.ID(r.Owner.ID), r.Wait, s.originOf(ctx, request.Acquire, r)}
	others := slices.DeleteFunc(s.waiters[r.Key], func(w waiter) bool { return w.id == latest.id || !w.isKnownToWait() })
	s.waiters[r.Key] = append(others, latest)
}

// forgetWaiter records that the owner of a granted request no longer waits.
func (s *Store) forgetWaiter(r *quorum.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if others := slices.DeleteFunc(s.waiters[r.Key], func(w waiter) bool { return w.id == core.ID(r.Owner.ID) }); len(others) > 0 {
		s.waiters[r.Key] = others
	} else {
		delete(s.waiters, r.Key)
	}
}

// waiter returns the key's waiter, if there is one, and the number of watched keys.
func (s *Store) waiter(key string) (w waiter, watched int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w = range slices.Backward(s.waiters[key]) {
		if !w.origin.IsAbandoned() {
			break
		}
	}
	return w, len(s.watchers)
}
