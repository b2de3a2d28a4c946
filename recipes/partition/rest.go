package partition

import (
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorum"
)

// Every member reads every listing, so the cost of a round for the whole group is quadratic. The members
// of a large group therefore skip rounds while nothing happens. A round is quiet if no label has changed,
// no member is on probation or leaving, and this member has its share.
//
// A rest mainly delays the reaction to a member that stops. A new member is listed throughout its
// probation, and a rest ends when a listing may have expired or when a partition of this member ends.
// A store that reports only an upper bound for the expiry, such as etcd, also delays the reaction to a crash.

const (
	smallGroup    = 20                    // members that never rest
	restPerMember = 60 * time.Millisecond // for each further member
	maxRest       = 10 * time.Second
	quietRounds   = 3 // before the first rest
)

// rest decides which rounds a member skips. The zero value skips none. Only the goroutine of Run uses it.
type rest struct {
	quiet int // consecutive quiet rounds
	until time.Time
	terms int // that the member held in the last round
}

// continues reports whether a member that holds so many terms skips this round.
func (r *rest) continues(terms int) bool { return terms == r.terms && time.Now().Before(r.until) }

// extend records a quiet round.
func (r *rest) extend(listed []quorum.Holder, terms int) {
	r.quiet++
	d := min(time.Duration(len(listed)-smallGroup)*restPerMember, maxRest)
	if r.quiet < quietRounds || d <= 0 {
		d = 0
	} else if r.quiet == quietRounds {
		d = rand.N(d) // all members saw the last change together, and would otherwise read in bursts
	}
	for _, h := range listed {
		d = min(d, h.Left)
	}
	r.until, r.terms = time.Now().Add(d), terms
}
