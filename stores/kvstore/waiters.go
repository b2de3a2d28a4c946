package kvstore

import (
	"context"
	"maps"
	"slices"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/hint"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// This file records which owner a key's watchers poll for, which determines how often they poll. Watch is told only the
// key, so Acquire records the owner. Suppose that two calls wait for a slot, and the later one gives up. The polls must
// continue for the earlier one, so the owner is the latest one that is known to wait, or else the last to have sent a
// request. Other owners stop waiting without notice, so they are not kept.

// waiter describes an owner's last request that waits for a key.
type waiter struct {
	id     core.ID
	wait   quorum.WaitKind
	origin hint.Origin
}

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
	others := slices.DeleteFunc(s.waiters[r.Key], func(w waiter) bool { return w.id == latest.id || !w.origin.IsKnownToWait() })
	s.waiters[r.Key] = append(others, latest)
}

// forgetWaiter records that the owner of a granted request no longer waits.
func (s *Store) forgetWaiter(r *quorum.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	others := slices.DeleteFunc(s.waiters[r.Key], func(w waiter) bool { return w.id == core.ID(r.Owner.ID) })
	if len(others) == 0 {
		delete(s.waiters, r.Key)
		return
	}
	s.waiters[r.Key] = others
}

// waiter returns the key's waiter, if there is one, and the number of watched keys.
func (s *Store) waiter(key string) (w waiter, watched int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, later := range s.waiters[key] {
		if later.origin.IsKnownToWait() || !w.origin.IsKnownToWait() {
			w = later
		}
	}
	return w, len(s.watchers)
}
