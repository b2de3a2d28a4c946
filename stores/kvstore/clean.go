package kvstore

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io/fs"
	"sync"
	"time"
)

// This file deletes idle locks and expired values. A lock's item outlasts its holder because it has the key's token
// counter, so a program that locks each order once would leave an item for each. Clients list one page at a time in the
// background, and store the position in the table. Even processes that live for only a second then get through all
// pages together.

const (
	cleanLimit = time.Minute     // for one page
	closeGrace = 2 * time.Second // how long StopCleanup lets the cleanup continue
	// One in this many new keys cleans a page. A page has more items, so the cleanup keeps up with
	// any number of short-lived clients.
	keysPerPage = 32
	maxOwed     = 64 // bounds the work that remains after a burst
	// A new key takes at least two turns, so with half of the turns the cleanup is faster than the
	// client can create keys.
	maxDeletions = maxTurns / 2
)

// cleaner is the state of the background cleanup.
type cleaner struct {
	mu      sync.Mutex
	pass    bool // continue until the end of the store
	owed    int  // pages that new keys have requested
	stopped bool
	cancel  context.CancelFunc
	done    chan struct{} // closed when the goroutine exits; nil if there is none
}

// startPass cleans in the background until the end of the store.
func (s *Store) startPass() { s.requestCleanup(true) }

// noteNewKey cleans a page in the background for a sample of the keys.
func (s *Store) noteNewKey(key string) {
	if crc32.ChecksumIEEE([]byte(key))%keysPerPage == 0 {
		s.requestCleanup(false)
	}
}

func (s *Store) requestCleanup(pass bool) {
	c := &s.cleaner
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pass = c.pass || pass
	c.owed = min(c.owed+1, maxOwed)
	if c.stopped || c.done != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	c.cancel, c.done = cancel, done
	go func() { // exits when no work remains, after an error, or in StopCleanup
		defer close(done)
		defer cancel()
		for c.proceed(s.cleanPage(ctx)) {
		}
	}()
}

// proceed records the result of a page, and reports whether to clean another. A failure leaves the
// remaining work to the next request for a cleanup.
func (c *cleaner) proceed(more bool, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pass, c.owed = c.pass && more, max(c.owed-1, 0)
	if err != nil || (!c.pass && c.owed == 0) {
		c.done = nil
	}
	return c.done != nil
}

// StopCleanup ends the background cleanup permanently. So that short-lived clients make progress, it
// first lets a running cleanup continue until ctx is done, but for at most two seconds.
func (s *Store) StopCleanup(ctx context.Context) {
	c := &s.cleaner
	c.mu.Lock()
	c.stopped = true
	cancel, done := c.cancel, c.done
	c.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(closeGrace):
	}
	cancel()
	<-done
}

// cleanPage deletes the idle locks or expired values of the next page, and reports whether the pass
// has more pages.
func (s *Store) cleanPage(ctx context.Context) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, cleanLimit)
	defer cancel()
	var obsolete map[string]Item
	err = s.scheduler.do(ctx, supporting, func(ctx context.Context) (err error) {
		obsolete, more, err = s.takePage(ctx)
		return err
	})
	if err == nil {
		err = s.deleteAll(ctx, obsolete)
	}
	if errors.Is(err, fs.ErrPermission) {
		s.cleanDenied.Store(true)
	}
	return more && err == nil, err
}

// takePage returns the obsolete items of the next page. It advances the stored position, so that a page
// that takes longer than a client lives cannot stop the cleanup. The next pass deletes what remains.
func (s *Store) takePage(ctx context.Context) (_ map[string]Item, more bool, err error) {
	var at position
	saved, _, err := s.get(ctx, cleanupKey)
	if err == nil {
		err = decode(cleanupKey, saved[0], &at)
	}
	if err != nil {
		return nil, false, err
	}
	prefix, obsolete := lockPrefix, isIdleLock
	if at.values {
		prefix, obsolete = valuePrefix, isExpiredValue
	}
	items, cursor, err := s.driver.List(ctx, prefix, at.cursor)
	if err != nil {
		return nil, false, err
	}
	next := position{values: at.values != (cursor == ""), cursor: cursor}
	version, err := s.driver.Put(ctx, cleanupKey, encode(&next), saved[0].Version)
	if err != nil || version == "" { // after a conflict, another client has taken the page
		return nil, err == nil, err
	}
	_, v, err := s.get(ctx) // after the items, like every reading of the record and the time
	if err != nil || !v.intact() {
		return nil, false, err
	}
	found := map[string]Item{}
	for key, item := range items {
		if obsolete(key, item, v) {
			found[key] = item
		}
	}
	return found, next != position{}, nil
}

// deleteAll deletes items concurrently, and starts no further deletion after an error.
func (s *Store) deleteAll(ctx context.Context, items map[string]Item) (err error) {
	results, running := make(chan error), 0
	collect := func() {
		running--
		err = cmp.Or(err, <-results)
	}
	for key, item := range items {
		if running == maxDeletions {
			collect()
			if err != nil {
				break
			}
		}
		running++
		go func() { // exits when its result is collected, before deleteAll returns
			results <- s.scheduler.do(ctx, supporting, func(ctx context.Context) error { return s.driver.Delete(ctx, key, item.Version) })
		}()
	}
	for running > 0 {
		collect()
	}
	return err
}

// isIdleLock uses the step as it is stored, because every later counter starts from that.
func isIdleLock(key string, item Item, v *view) bool {
	l, rec := lock{}, v.record.state
	return decode(key, item, &l) == nil && l.state.Idle(&rec, v.now())
}

func isExpiredValue(key string, item Item, v *view) bool {
	var kept value
	return decode(key, item, &kept) == nil && kept.until <= v.now()
}
