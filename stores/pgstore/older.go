package pgstore

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/request"
)

// Behind a pooler, a waiter of an earlier release polls about once a second, so it misses most turns. It
// relies on finding the lock unused, and would starve among clients that poll faster. A pooled store that
// finds such a waiter in a queue therefore makes its own waiters poll as slowly, on all keys.

// olderWaiterMemory is how long a store polls slowly after it has found an older waiter.
const olderWaiterMemory = 10 * time.Second

// turnLength returns the duration of o's turn in µs. Below a second, it is odd, which distinguishes the
// entry from those of earlier releases. They request 100 ms. On a slow network, their duration changes with
// each poll, so only about half of their entries are recognized.
func (o *operation) turnLength() int64 {
	micros := request.Micros(o.Claim)
	if 0 < o.Claim && o.Claim < time.Second {
		return (micros - 1) | 1
	}
	return micros
}

// olderWaiterSQL begins a SELECT with a column that reports an older waiter for one of KEYS. It takes no
// lock, and sees the queues as they were before the statement removed a waiter that had missed its turn.
const olderWaiterSQL = `select exists (select from SCHEMA.lock l, unnest(l.queue) e
	where l.name = any (KEYS) and e.claim < 1000000 and e.claim % 2 = 0), `

// continuesWait reports whether o follows a failed attempt. Only such requests look for older waiters,
// so that an uncontended lock costs nothing more.
func (o *operation) continuesWait() bool {
	return o.verb == quorum.VerbAcquire && o.Kind == quorum.KindNew && o.Owner.Attempt > 1
}

// olderWaiters remembers that an older waiter has been found.
type olderWaiters struct {
	until atomic.Int64 // the uptime at which it is forgotten
}

func (w *olderWaiters) left() time.Duration { return time.Duration(w.until.Load()) - uptime() }

// Scan implements [database/sql.Scanner] for the column of olderWaiterSQL.
func (w *olderWaiters) Scan(value any) error {
	if found, _ := value.(bool); found {
		w.until.Store(int64(uptime() + olderWaiterMemory))
	}
	return nil
}

// withOlderWaiterCheck makes q also look for older waiters, if that is due.
func (s *Store) withOlderWaiterCheck(q query) query {
	justFound := s.olderWaiters.left() > olderWaiterMemory/2
	if q.awaitedKeys == "" || !s.delivery.failing() || justFound {
		return q
	}
	q.text = strings.Replace(s.sql.olderWaiter, "KEYS", q.awaitedKeys, 1) + strings.TrimPrefix(q.text, "select ")
	q.into = append([]any{&s.olderWaiters}, q.into...)
	return q
}
