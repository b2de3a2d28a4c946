package kvstore

import (
	"context"
	"time"
)

// peekWindow is how long polls may peek after a view was requested. A peek does not show whether the
// server is still the primary, and updates neither the record nor the time.
const peekWindow = 100 * time.Millisecond

// refresh updates the cache and the watchers of a lock, with a peek if possible.
func (s *Store) refresh(ctx context.Context, key string) (*entry, error) {
	p, canPeek := s.driver.(costlyReader)
	v, began := s.latest.Load(), s.config.Clock.Now()
	if !canPeek || v == nil || began.Sub(v.sent) >= peekWindow {
		return s.readEntry(ctx, key)
	}
	e, err := s.peek(ctx, p, key)
	if err != nil {
		return nil, err
	}
	// The turn lasts as long as a read. Otherwise a client with many watches would spend the savings on
	// more polls, and the scheduler would underestimate the time that other turns need.
	readTime := min(v.received.Sub(v.sent), time.Duration(s.latency.Load())) // either can include a new connection
	_ = sleep(ctx, readTime-s.config.Clock.Now().Sub(began))
	return e, nil
}

// peek caches a version of a lock that may be outdated or uncommitted. That is safe because it can
// only become a guess, which a conditional write must confirm.
func (s *Store) peek(ctx context.Context, p costlyReader, key string) (*entry, error) {
	item, err := p.PeekItem(ctx, keyOf(lockPrefix, key))
	if err != nil {
		return nil, err
	}
	e, err := s.parseLock(key, item)
	if err != nil {
		return nil, err
	}
	if e.lock.draft { // it cannot be cached without a view that was read after it
		return s.readEntry(ctx, key)
	}
	s.remember(e)
	return e, nil
}

func (s *Store) readEntry(ctx context.Context, key string) (*entry, error) {
	snap, err := s.read(ctx, key)
	if err != nil {
		return nil, err
	}
	return snap.entry, nil
}
