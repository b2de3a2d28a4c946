package partition

import (
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorum"
)

// In each round, every member reads every member's listing, so the group's total cost is quadratic. The
// members of a large group therefore rest (skip rounds) after several quiet rounds. A round is quiet if no
// label has changed, no member is on probation or leaving, and this member has its share.
//
// A rest mainly delays the reaction to a member that stops. It delays a new member only if it outlasts
// that member's probation. A rest ends when this member loses a partition or a listing may have expired,
// so it delays the reaction to a crash only on stores that report an upper bound for the expiry, such as
// etcd and Consul.

const (
	smallGroup    = 20                    // groups up to this size never rest
	restPerMember = 60 * time.Millisecond // for each member beyond smallGroup
	maxRest       = 10 * time.Second
	quietRounds   = 3 // required before the first rest
)

// rest decides which rounds a member skips. The zero value skips none. Only the goroutine of Run uses it.
type rest struct {
	quiet int // consecutive quiet rounds
	until time.Time
	terms int // the number of terms that the member held in the last round
}

// continues reports whether the member skips this round. terms is the number of terms that it holds now.
func (r *rest) continues(terms int) bool { return terms == r.terms && time.Now().Before(r.until) }

// extend records a quiet round, and starts the next rest if one is due.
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
