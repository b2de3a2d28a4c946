package pgstore

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/request"
)

// A legacy waiter belongs to a release that does not detect poolers. Behind one, it polls about once a second,
// so it misses most turns. It relies on finding the lock unused, and would starve among clients that poll faster.
//
// A pooled store that finds a legacy waiter therefore polls that key as slowly as the waiter does. Other keys
// are unaffected, because the store's competitors there would stay fast.
//
// After a missed turn, the waiter is out of the queue until its next poll, so a short-lived process may never see
// it. The store that finds it therefore marks the key with a tombstone, which every version keeps until it expires.
// The server limits a tombstone's lifetime to twice MaxTTL.

// legacyWaiterMemory is the lifetime of a mark.
const legacyWaiterMemory = 10 * time.Second

// legacyRecheck is the remaining time below which a store looks for the waiter again, and renews the mark.
const legacyRecheck = legacyWaiterMemory / 2

// turnLength returns the duration of o's turn in µs. Below a second, it is odd, which distinguishes o from a
// legacy waiter. Such a waiter requests 100 ms, or a multiple of the round trip on a slow network, where only
// about half of its values are even.
func (o *operation) turnLength() int64 {
	micros := request.Micros(o.Claim)
	if 0 < o.Claim && o.Claim < time.Second {
		return (micros - 1) | 1
	}
	return micros
}

// legacyMarkOwner owns the tombstone that marks a key. It is shorter than the ID of any real owner.
const legacyMarkOwner = "legacy waiter"

// legacyWaiterSQL begins a SELECT with a column that has a line for each of KEYS: the key in hexadecimal, whether
// it has a legacy waiter, and the remaining µs of its mark. It takes no lock, and sees the queues as they were
// before the statement removed a waiter that had missed its turn.
const legacyWaiterSQL = `select (select coalesce(string_agg(concat_ws(' ', encode(l.name, 'hex'),
		exists (select from unnest(l.queue) e where e.claim < 1000000 and e.claim % 2 = 0),
		greatest(l.tomb_until[array_position(l.tomb_owners, '` + legacyMarkOwner + `'::bytea)] - SCHEMA.clock(), 0)), chr(10)), '')
	from SCHEMA.lock l where l.name = any (KEYS)), `

// checksLegacyWaiters reports whether the statement for o must look for legacy waiters. A first attempt does
// not, so that an uncontended lock costs nothing more.
func (s *Store) checksLegacyWaiters(o *operation) bool {
	continuesWait := o.verb == quorum.VerbAcquire && o.Kind == quorum.KindNew && o.Owner.Attempt > 1
	return continuesWait && s.delivery.failing() && s.legacyWaiters.left(o.Key) <= legacyRecheck
}

// withLegacyWaiterCheck makes q also store the column of legacyWaiterSQL for q.checkedKeys in column.
func (s *Store) withLegacyWaiterCheck(q query, column *string) query {
	q.text = strings.Replace(s.sql.legacyWaiter, "KEYS", q.checkedKeys, 1) + strings.TrimPrefix(q.text, "select ")
	q.into = append([]any{column}, q.into...)
	return q
}

// noteLegacyWaiters records the column of legacyWaiterSQL. Only a legacy waiter renews a mark, so that
// clients cannot keep each other slow. limit is the timeout of the request.
func (s *Store) noteLegacyWaiters(column string, limit time.Duration) {
	var unmarked []string
	for line := range strings.Lines(column) {
		var key string
		var waiting bool
		var markMicros int64
		if _, err := fmt.Sscanf(line, "%x %t %d", &key, &waiting, &markMicros); err != nil {
			continue // the column is only advice, and must not fail a request
		}
		markLeft := time.Duration(min(markMicros, legacyWaiterMemory.Microseconds())) * time.Microsecond
		switch {
		case waiting && markLeft < legacyRecheck:
			s.legacyWaiters.add(key, legacyRecheck) // each poll looks again until the mark is written
			unmarked = append(unmarked, key)
		case markLeft > 0:
			s.legacyWaiters.add(key, markLeft)
		}
	}
	if unmarked != nil {
		s.legacyMarks.pending.Go(func() { s.markKeys(unmarked, timeLeft(s.open, limit)) }) // ends within the timeout
	}
}

// legacyMarks tracks the marks that are being written.
type legacyMarks struct {
	pending sync.WaitGroup // lets tests wait for the writes
	writing sync.Mutex     // serializes the writes, so that they use one connection
}

// markKeys marks keys within limit. It stops at the first error, because the next poll of each key tries again.
func (s *Store) markKeys(keys []string, limit time.Duration) {
	ctx, cancel := context.WithTimeout(s.open, limit)
	defer cancel()
	s.legacyMarks.writing.Lock()
	defer s.legacyMarks.writing.Unlock()
	for _, key := range keys {
		args := []any{[]byte(key), []byte(legacyMarkOwner), 0, legacyWaiterMemory.Microseconds(), lockTimeout(limit)}
		err := s.send(ctx, limit, query{text: s.sql.release, args: args, into: []any{new(bool), new(bool)}})
		if err != nil {
			return
		}
		s.legacyWaiters.add(key, legacyWaiterMemory)
	}
}

// legacyWaiters remembers the keys that recently had a legacy waiter.
type legacyWaiters struct {
	mu      sync.Mutex
	until   map[string]time.Time
	pruneAt time.Time
}

// left returns how much longer key is remembered. The result is not positive for an unknown key.
func (w *legacyWaiters) left(key string) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Until(w.until[key])
}

// add remembers key for at least d.
func (w *legacyWaiters) add(key string, d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if w.until == nil {
		w.until = map[string]time.Time{}
	}
	if now.After(w.pruneAt) {
		maps.DeleteFunc(w.until, func(_ string, until time.Time) bool { return now.After(until) })
		w.pruneAt = now.Add(legacyWaiterMemory)
	}
	if until := now.Add(d); until.After(w.until[key]) {
		w.until[key] = until
	}
}
