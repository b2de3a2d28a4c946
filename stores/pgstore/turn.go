package pgstore

import (
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/request"
)

// Behind a pooler, a waiter of an earlier release polls about once a second, so it misses most turns. It
// relies on finding the lock unused, and would starve among clients that poll faster. Those clients
// therefore lengthen its turn once it has waited for a while. A turn is no vote, so safety is unaffected.

// turnLength returns the duration of o's turn in µs. Below a second, an odd number marks a waiter that needs
// no longer turn. Earlier releases request 100 ms, or a duration that varies with the round trip.
func (o *operation) turnLength() int64 {
	micros := request.Micros(o.Claim)
	if 0 < o.Claim && o.Claim < time.Second {
		return (micros - 1) | 1
	}
	return micros
}

// withLongerTurn makes a release statement first add a second to the turn of an unmarked waiter that is next.
// The lock is unused during that turn, so the waiter must have waited a second for each client of the key.
func withLongerTurn(release string) string {
	return `with longer as (update SCHEMA.lock set queue[1].claim = queue[1].claim + 1000000
		where name = $1::bytea and $2::bytea = any (owners) and queue[1].claim < 1000000 and queue[1].claim % 2 = 0 and queue[1].turn = 0
			and queue[1].ticket < SCHEMA.clock() - 1000000::bigint * (cardinality(queue) + 1)
			and set_config('lock_timeout', $5::text, true) <> ''
		returning 1) ` + strings.Replace(release, "$3", "(select $3::bigint + 0 * count(*) from longer)", 1)
}

// releaseStatement is a statement for Release in both variants.
type releaseStatement struct{ direct, pooled string }

func newReleaseStatement(place *strings.Replacer, text string) releaseStatement {
	return releaseStatement{place.Replace(text), place.Replace(withLongerTurn(text))}
}

func (r releaseStatement) textFor(s *Store) string {
	if pooled, _ := s.MissesNotifications(); pooled {
		return r.pooled
	}
	return r.direct
}
