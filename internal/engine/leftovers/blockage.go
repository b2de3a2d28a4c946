package leftovers

import (
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file decides whether a Locker has been rejected by its own leftover votes: those whose release a store has not
// acknowledged. For example, store c is down, and a release times out at b. The Locker's next attempt gets the vote of a,
// but b reports a holder. That looks like contention, although nobody holds the lock and repeating the release would free
// it. A rejection does not name the owner, so this is inferred from the releases that are pending in the rejecting
// stores. A [Blockage] is the result for a single attempt, and an [Obstruction] for a waiter.
//
// A release is orphaned if no caller waits for it any longer. A rollback is the release of a failed attempt.

// Blockage describes a rejection that the Locker's own votes may have caused.
type Blockage struct {
	Own    core.Mask // the rejecting stores that may have had such a vote; empty if the rejection has another cause
	Usable core.Mask // the stores that may grant a vote once those are removed
}

// Rejected is a lease that stores have rejected.
type Rejected struct {
	Key    string
	Mark   Mark // selects the releases that precede it
	Quorum *core.Quorum
	Rule   *core.Rule
}

// Counters returns the counter in a store's latest rejection of a lease, or 0 if there is none.
type Counters func(store int) int64

// AtStart describes the releases that were pending when a single attempt began. They matter because the
// acknowledgement of a release can overtake the rejection that it has caused.
type AtStart struct {
	orphaned core.Mask
	failed   core.Mask // the stores in which one had failed, then or before an earlier attempt of the call
}

// Note records the start of an attempt.
func (s *AtStart) Note(p Pending) { s.orphaned, s.failed = p.Orphaned, s.failed|p.Failed }

// Blockage returns the blockage of a lease that does not wait.
func (g *Registry) Blockage(l Rejected, counter Counters, atStart AtStart) Blockage {
	g.supersede(l.Key, counter)
	p := g.Pending(l.Key, l.Mark)
	stores, failed := atStart.orphaned|p.All, atStart.failed|p.Failed
	// A store that is down always seems to have a leftover vote. It is worth another attempt only if the
	// outage may be over, because some store whose release has failed is responding again.
	mayBecomeFree := stores | failed
	if outageEnded := l.Quorum.Contended()&stores&failed != 0; !outageEnded {
		mayBecomeFree &^= failed & l.Quorum.Unhealthy()
	}
	return l.blockedBy(stores, mayBecomeFree)
}

// blockedBy returns the Blockage, given the stores that may have had leftover votes. Another owner that has
// one store is presumed to have those that have not responded, except for mayBecomeFree.
func (l Rejected) blockedBy(stores, mayBecomeFree core.Mask) Blockage {
	q := l.Quorum
	b := Blockage{Own: q.Contended() & stores, Usable: q.Unrefused() | q.Contended()&stores}
	if otherOwner := q.Contended() != b.Own; otherOwner {
		b.Usable &= mayBecomeFree | ^q.Unheard()
	}
	if b.Own == 0 || !l.Rule.Met(b.Usable) {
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

// Obstruction returns the zero value unless the Locker's own votes would block a waiter even without other
// owners. It also hurries their removal from every store that the waiter may need.
func (g *Registry) Obstruction(now clock.Instant, l Rejected, counter Counters) Obstruction {
	g.supersede(l.Key, counter)
	pending := g.Pending(l.Key, g.Mark())
	if pending.All == 0 {
		return Obstruction{}
	}
	failed, earlier := pending.Failed, g.Pending(l.Key, l.Mark)
	orphaned := earlier.Orphaned &^ earlier.Queued // contention alone can delay the removal of an entry
	recognized := g.metRollback(l, orphaned&^failed, counter)
	stuck := failed | orphaned | recognized
	b := l.blockedBy(stuck, stuck)
	if certainlyOwn := recognized == l.Quorum.Contended(); certainlyOwn {
		stuck |= l.Quorum.Unheard() & l.Quorum.Unhealthy() // a hung store cannot make up for those votes
	}
	if b.Own == 0 || l.Rule.Met(b.Usable&^stuck) {
		return Obstruction{}
	}
	g.Hurry(l.Key, b.Usable)
	stuck &^= g.onlyOutvoted(l.Key)
	if working := b.Usable | l.Quorum.Contended(); l.Rule.Met(working &^ stuck) {
		return Obstruction{}
	}
	return b.obstruction(now, l.Quorum, failed)
}

// onlyOutvoted returns the stores in which every pending release of key belongs to an attempt that another owner has
// beaten there. Such votes can reject an attempt, but block a waiter only after a further fault. It takes mu.
func (g *Registry) onlyOutvoted(key string) (stores core.Mask) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range g.stores {
		oldest := g.stores[i].oldest[key]
		for r := oldest; r != nil && r.votes.Outvoted.Has(i); r = r.links[i].next {
			if r.links[i].next == oldest {
				stores = stores.With(i)
				break
			}
		}
	}
	return stores
}

// metRollback returns the stores whose rejection shows the token of a rollback that is still pending in
// a rejecting store. Some of them may have acknowledged it since. It takes mu.
func (g *Registry) metRollback(l Rejected, pending core.Mask, counter Counters) (stores core.Mask) {
	rejecting := l.Quorum.Contended()
	if pending&rejecting == 0 {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	var grant core.Grant
	for i := range g.stores {
		if r := g.stores[i].oldest[l.Key]; r != nil && r.mark <= l.Mark && (pending & rejecting).Has(i) {
			grant.Add(r.votes.Grant)
		}
	}
	for i := range g.stores {
		if (grant.Stores & rejecting).Has(i) && counter(i) == grant.Token {
			stores = stores.With(i)
		}
	}
	return stores
}

// obstruction returns the Obstruction that b is for a waiter. failed has the stores whose release has failed.
func (b Blockage) obstruction(now clock.Instant, q *core.Quorum, failed core.Mask) Obstruction {
	var roundTrip time.Duration
	for i := range core.MaxMembers {
		if b.Own.Has(i) {
			roundTrip = max(roundTrip, q.View(i).Took)
		}
	}
	return Obstruction{Stores: b.Own, Failed: b.Own&failed != 0, Until: now.Add(removalRoundTrips*roundTrip + removalSlack)}
}
