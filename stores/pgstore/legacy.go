package pgstore

import (
	"database/sql"
	"encoding/hex"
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

// legacyWaiterMemory is how long a store polls a key slowly after it has found a legacy waiter.
const legacyWaiterMemory = 10 * time.Second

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

// legacyWaiterSQL begins a SELECT with a column that lists those of KEYS that have a legacy waiter. It takes no
// lock, and sees the queues as they were before the statement removed a waiter that had missed its turn.
const legacyWaiterSQL = `select (select string_agg(encode(l.name, 'hex'), ' ') from SCHEMA.lock l where l.name = any (KEYS)
	and exists (select from unnest(l.queue) e where e.claim < 1000000 and e.claim % 2 = 0)), `

// checksLegacyWaiters reports whether the statement for o must look for legacy waiters. A first attempt does
// not, so that an uncontended lock costs nothing more.
func (s *Store) checksLegacyWaiters(o *operation) bool {
	continuesWait := o.verb == quorum.VerbAcquire && o.Kind == quorum.KindNew && o.Owner.Attempt > 1
	return continuesWait && s.delivery.failing() && s.legacyWaiters.left(o.Key) < legacyWaiterMemory/2
}

// withLegacyWaiterCheck makes q also look for legacy waiters in the queues of q.checkedKeys.
func (s *Store) withLegacyWaiterCheck(q query) query {
	if q.checkedKeys != "" {
		q.text = strings.Replace(s.sql.legacyWaiter, "KEYS", q.checkedKeys, 1) + strings.TrimPrefix(q.text, "select ")
		q.into = append([]any{&s.legacyWaiters}, q.into...)
	}
	return q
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

func (w *legacyWaiters) add(key string) {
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
	w.until[key] = now.Add(legacyWaiterMemory)
}

// Scan implements [sql.Scanner] for the column of legacyWaiterSQL.
func (w *legacyWaiters) Scan(column any) error {
	var list sql.NullString
	if err := list.Scan(column); err != nil {
		return err
	}
	for field := range strings.FieldsSeq(list.String) {
		key, err := hex.DecodeString(field)
		if err != nil {
			return err
		}
		w.add(string(key))
	}
	return nil
}
