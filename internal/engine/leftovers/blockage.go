package leftovers

import (
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
)

// Blockage describes a rejection that the Locker's own votes may have caused.
type Blockage struct {
	Own    core.Mask // the rejecting stores that may have had such a vote; empty if the rejection has another cause
	Usable core.Mask // the stores that may grant a vote once those are removed
}

// BlockedBy returns the Blockage of a rejected lease, given the stores that may have had leftover votes.
func BlockedBy(q *core.Quorum, rule *core.Rule, stores core.Mask) Blockage {
	b := Blockage{Own: q.Contended() & stores, Usable: q.Unrefused() | q.Contended()&stores}
	if otherHolder := q.Contended() != b.Own; otherHolder {
		// It probably has the stores that have not responded, unless they have a leftover vote. A hung
		// store always seems to have one, but will not grant another.
		mayBecomeFree := stores &^ q.Unhealthy()
		b.Usable &= mayBecomeFree | ^q.Unheard()
	}
	if b.Own == 0 || !rule.Met(b.Usable) {
		return Blockage{}
	}
	return b
}

// Obstruction records that the Locker's own votes have ruled out a waiter's quorum.
type Obstruction struct {
	Stores core.Mask     // empty if they have not
	Failed bool          // their release has failed, and is not merely slow
	Until  clock.Instant // by when the waiter has a newer result if the votes are removed at once
}

// removalRoundTrips covers a repeated release, a poll of the queue, an attempt and its confirmation.
const removalRoundTrips, removalSlack = 4, 10 * time.Millisecond

// Obstruction returns the obstruction that b is for a waiter. failed has the stores whose release has failed.
func (b Blockage) Obstruction(now clock.Instant, q *core.Quorum, failed core.Mask) Obstruction {
	var roundTrip time.Duration
	for i := range core.MaxMembers {
		if b.Own.Has(i) {
			roundTrip = max(roundTrip, q.View(i).Took)
		}
	}
	return Obstruction{Stores: b.Own, Failed: b.Own&failed != 0, Until: now.Add(removalRoundTrips*roundTrip + removalSlack)}
}
