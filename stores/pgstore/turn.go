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
// each poll, so about half of their entries seem to be marked.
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
	if pooled, _ := s.MissesNotifications(); pooled && s.missedTurns.recent(key) {
		return statement.extending
	}
	return statement.plain
}

// missedTurnMemory is the time after a missed turn in which each new hold ends with an extending release.
const missedTurnMemory = 10 * time.Second

// missedTurns finds the keys whose waiters miss turns. Keys share slots, and concurrent calls can overwrite
// each other's updates. Either only delays an extension until another turn is missed.
type missedTurns [64]atomic.Pointer[keyTurns]

type keyTurns struct {
	key     string
	counter int64         // the key's counter during another waiter's latest turn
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

// recent reports whether a turn was missed shortly before the latest request to acquire key.
func (m *missedTurns) recent(key string) bool { return m.find(key).until > 0 }

// observe records a response at the uptime now. If a writer was rejected during another waiter's turn, and
// still gets the next token, that turn was missed.
func (m *missedTurns) observe(now time.Duration, o *operation, a *reply) {
	if o.verb != quorum.VerbAcquire {
		return
	}
	before := m.find(o.Key)
	counter, until := before.counter, before.until
	if now >= until {
		until = 0
	}
	duringTurn := a.left > 0 && a.left <= request.Micros(min(o.TTL/4, 2*time.Second)) // a holder usually has more time left
	getsNextToken := counter > 0 && a.token == counter+1
	switch {
	case o.Mode == quorum.ModeShared || a.readers > 0:
		// Readers can share a token, so it shows nothing.
	case a.word == "held" && duringTurn:
		counter = a.token
	case a.word == "granted" && getsNextToken:
		counter, until = 0, now+missedTurnMemory
	}
	if counter != before.counter || until != before.until {
		m.slot(o.Key).Store(&keyTurns{o.Key, counter, until})
	}
}
