package kvstore

import (
	"context"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// This file makes polls cheaper for a [costlyReader]. On MongoDB, a read on which a decision may depend takes four
// requests and a replicated write. A waiter that polls every 10 ms only needs to know whether the lock has changed, so
// most of its polls are peeks: single requests, whose result may be outdated or uncommitted.

// peekWindow is how long polls may peek after a view was requested. A peek does not show whether the
// server is still the primary, and updates neither the record nor the time.
const peekWindow = 100 * time.Millisecond

// refresh updates the cache and the watchers of a lock, with a peek if possible. The same request makes the other polls.
func (s *Store) refresh(ctx context.Context, r *quorum.Request, others []*plannedPoll) (*entry, error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	p, canPeek := s.driver.(costlyReader)
	v, latency := s.latest.Load(), time.Duration(s.latency.Load())
	hasRecentView := v != nil && s.config.Clock.Now().Sub(v.sent) < peekWindow
	if !canPeek || !hasRecentView || latency == 0 { // without an estimate, a peek cannot keep the timing of a read
		return s.readCombined(ctx, r.Key, others)
	}
	// The last read can include a new connection. A lower cap would also cut ordinary jitter, so that peeks
	// would be faster than reads on average.
	readTime := min(v.received.Sub(v.sent), 2*latency)
	return s.peek(ctx, p, r.Key, others, readTime)
}

// peek caches a version of a lock that may be outdated or uncommitted. That is safe because it only
// wakes waiters and becomes a guess, which a conditional write must confirm.
//
// It withholds the result until readTime has passed, so that polls keep the timing of reads. A waiter that
// saw a release before its commit would make the releasing client's next write conflict, and overtake
// that client repeatedly. A client with many watches would also spend the savings on more polls, and the
// scheduler would underestimate the time that other turns need.
func (s *Store) peek(ctx context.Context, p costlyReader, key string, others []*plannedPoll, readTime time.Duration) (*entry, error) {
	began, known := s.config.Clock.Now(), s.cached(key).version
	knownOfOthers := make([]string, len(others))
	for i, other := range others {
		knownOfOthers[i] = s.cached(other.key).version
	}
	items, err := p.PeekItems(ctx, storedKeys(key, others)...)
	if err != nil {
		return nil, err
	}
	e, err := s.parseLock(key, items[0])
	if err != nil {
		return nil, err
	}
	if e.lock.draft { // it cannot be cached without a view that was read after it
		return s.readCombined(ctx, key, others)
	}
	// An idle process on Linux rounds a sleep up to milliseconds, which would make peeks slower than fast reads.
	rest := (readTime - s.config.Clock.Now().Sub(began)).Round(time.Millisecond)
	delay.Sleep(ctx, rest)         // the result is still usable after a timeout
	for i, other := range others { // each handles the rare cases in a poll of its own
		if e, err := s.parseLock(other.key, items[1+i]); err == nil && !e.lock.draft && !s.conflicts(e, knownOfOthers[i]) {
			s.remember(e)
			other.read = time.Now()
		}
	}
	if s.conflicts(e, known) {
		s.reconcile(ctx, p, e)
		return s.cached(key), nil
	}
	s.remember(e)
	return e, nil
}

// conflicts reports whether another request has cached a different version since a peek began with the known one.
func (s *Store) conflicts(peeked *entry, known string) bool {
	cached := s.cached(peeked.lock.key).version
	return cached != known && cached != peeked.version
}

// reconcile caches the current version after another request saw a different one than a peek did. Either can be
// the later one, and the earlier one would cost a conflict or delay a turn. A failure leaves the cache unchanged.
func (s *Store) reconcile(ctx context.Context, p costlyReader, peeked *entry) {
	key := peeked.lock.key
	current, err := p.PeekItems(ctx, keyOf(lockPrefix, key))
	if err != nil || current[0].Version == s.cached(key).version {
		return
	}
	if current[0].Version == peeked.version {
		s.remember(peeked)
		return
	}
	_, _ = s.read(ctx, key) // the third version may be uncommitted
}
