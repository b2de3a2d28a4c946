package pgstore

import (
	"hash/maphash"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/request"
)

// Behind a pooler, a waiter of an earlier release polls about once a second, so it misses most turns. It
// relies on finding the lock unused, and would starve among clients that poll faster. A pooled client that
// has seen a missed turn therefore extends the turns of such waiters when it releases that key, except in
// a batch. A turn is not a vote, so safety is unaffected.

// turnLength returns the duration of o's turn in µs. Below a second, an odd number marks a waiter that does
// not need an extended turn. Earlier releases request 100 ms. On a slow network, their duration changes with
// each poll, and is even about half of the time.
func (o *operation) turnLength() int64 {
	micros := request.Micros(o.Claim)
	if 0 < o.Claim && o.Claim < time.Second {
		return (micros - 1) | 1
	}
	return micros
}

// withExtendedTurn makes a release statement add a second to the turn of an unmarked waiter that is next.
// The lock is unused during that turn, so the waiter must have waited a second for each client of the key.
// An argument of the release depends on the update, which therefore runs first.
func withExtendedTurn(release string) string {
	return `with extended as (update SCHEMA.lock set queue[1].claim = queue[1].claim + 1000000
		where name = $1::bytea and $2::bytea = any (owners) and queue[1].claim < 1000000 and queue[1].claim % 2 = 0 and queue[1].turn = 0
			and queue[1].ticket < SCHEMA.clock() - 1000000::bigint * (cardinality(queue) + 1)
			and set_config('lock_timeout', $5::text, true) <> ''
		returning 1) ` + strings.Replace(release, "$3", "(select $3::bigint + 0 * count(*) from extended)", 1)
}

// releaseStatement is a statement for Release. The variant that extends turns costs the server twice as much.
type releaseStatement struct{ plain, extending string }

func newReleaseStatement(place *strings.Replacer, text string) releaseStatement {
	return releaseStatement{place.Replace(text), place.Replace(withExtendedTurn(text))}
}

func (s *Store) releaseText(statement releaseStatement, key string) string {
	if s.missedTurns.recent(key) {
		return statement.extending
	}
	return statement.plain
}

// missedTurnMemory is how long a missed turn makes the releases of its key extend turns.
const missedTurnMemory = 10 * time.Second

// missedTurns finds the keys whose waiters miss turns. Keys share slots, and concurrent calls can overwrite
// each other's updates. Either only delays an extension until another turn is missed.
type missedTurns [64]atomic.Pointer[keyTurns]

type keyTurns struct {
	key     string
	counter int64         // when a request last found another waiter ahead
	until   time.Duration // the uptime at which the latest missed turn is forgotten
}

var slotSeed = maphash.MakeSeed()

func (m *missedTurns) slot(key string) *atomic.Pointer[keyTurns] {
	return &m[maphash.String(slotSeed, key)%uint64(len(m))]
}

func (m *missedTurns) find(key string) keyTurns {
	if k := m.slot(key).Load(); k != nil && k.key == key {
		return *k
	}
	return keyTurns{key: key}
}

func (m *missedTurns) recent(key string) bool {
	until := m.find(key).until
	return until > 0 && uptime() < until
}

// observe records a response. A writer that had a waiter ahead, and still gets the next token, has overtaken it.
func (m *missedTurns) observe(o *operation, a *reply) {
	involvesReaders := o.Mode == quorum.ModeShared || a.readers > 0 // they can share a token
	if o.verb != quorum.VerbAcquire || involvesReaders {
		return
	}
	k := m.find(o.Key)
	duringTurn := a.left > 0 && a.left <= request.Micros(min(o.TTL/4, 2*time.Second)) // a holder usually has more time left
	switch {
	case a.word == "held" && (a.rank > 0 || duringTurn):
		m.slot(o.Key).Store(&keyTurns{o.Key, a.token, k.until})
	case a.word == "granted" && k.counter > 0 && a.token == k.counter+1:
		m.slot(o.Key).Store(&keyTurns{o.Key, 0, uptime() + missedTurnMemory})
	}
}
