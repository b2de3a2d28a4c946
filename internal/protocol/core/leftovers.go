package core

import "time"

// A leftover vote is one whose release the store has not acknowledged. For example, a release reaches two of three
// stores, and times out at the third. The lock is free, but if one of the two then fails, the vote in the third blocks it
// until the TTL has passed. This file describes such votes to the engine, which keeps retrying their release. The same
// applies to a rollback, which is the release of a failed attempt.
//
// A leftover vote also rejects later attempts of the same client, which must tell that apart from a lock that another
// owner holds. Package internal/engine/leftovers makes that distinction. The fields Queued, Outvoted and Lost identify
// leftovers that ordinary contention causes, so that it does not report them as a fault of the stores.

// Leftovers describes the votes of an ended lease whose release or rollback has not been acknowledged.
// It does not refer to the lease, so the release can be repeated after the lease is done.
type Leftovers struct {
	Key      string
	TTL      time.Duration // the longest that a store may have granted
	Token    int64         // of the votes, if the lease was held
	Stores   Mask          // the stores that may still have a vote
	Failed   Mask          // those of them in which the release has failed or timed out
	Queued   Mask          // those of them that have turned out to have only a queue entry
	Outvoted Mask          // with nested sets, those of them that another owner has won
	Lost     bool          // the votes belong to an attempt that has lost to another owner
	Grant    Grant         // set only for the rollback of an exclusive attempt

	entomb bool // an Acquire may still arrive, so the release must leave a tombstone that rejects it
	mode   Mode
	owner  Owner
	cfg    *Config
}

// Grant describes the exclusive votes that an attempt is known to have received with its highest token. It lets the
// engine recognize those votes later. For example, if store a granted token 7 to an attempt that is being rolled back,
// and rejects the next attempt with its counter still at 7, the engine attributes the rejection to that vote.
type Grant struct {
	Token  int64
	Stores Mask
}

// Add merges other into g, and keeps only the votes with the higher token.
func (g *Grant) Add(other Grant) {
	if other.Token > g.Token {
		*g = other
	} else if other.Token == g.Token && g.Token != 0 {
		g.Stores |= other.Stores
	}
}

// Leftovers returns the votes that the lease may have left in the stores. It returns the zero value unless the lease
// has begun its final release or rollback. The lease can then never hold the lock again, so the release is safe at any
// later time (invariant I8 in the package comment).
func (l *Lease) Leftovers() Leftovers {
	q := &l.q
	rollsBack := q.phase == PhaseFailed && (l.stage == StageRollingBack || l.stage == StageFailed)
	if !rollsBack && q.phase != PhaseReleasing {
		return Leftovers{}
	}
	left := Leftovers{Key: q.identity.Key, TTL: max(q.ttl, q.round.ttl), mode: q.mode, owner: Owner{q.identity.ID, q.attempt}, cfg: q.cfg}
	left.Token = q.targetToken
	left.Lost = rollsBack && l.end == EndDecided && l.lastFailure == FailureHeld
	for i := range q.members {
		m := &q.members[i]
		// A store that rejected the attempt has no vote to roll back. A nested set may have one even so, because some
		// of its stores may have granted the request. q.cfg.Composite is set if any member is a nested set.
		rejected := rollsBack && m.outcome == Contended && m.vote != pending && !q.cfg.Composite
		if rejected || m.releaseResponded || !m.mayHold() {
			continue
		}
		left.Stores = left.Stores.With(i)
		if m.releaseFailed {
			left.Failed = left.Failed.With(i)
		}
		// m.staleToken and m.outvoted are fields of m.inFlight, which may be nil while the lease is idle.
		if rollsBack && q.mode == Exclusive && m.inFlight != nil {
			left.Grant.Add(Grant{max(m.token, m.staleToken), Mask(0).With(i)})
		}
		// An Acquire that is still in flight may yet create a vote, so its store counts as neither Queued nor Outvoted.
		acquiring := m.busy && m.call.verb == Acquire
		if voteRuledOut := !acquiring && !m.mayArriveLate && !q.cfg.Composite; rollsBack && m.queued && voteRuledOut {
			left.Queued = left.Queued.With(i)
		}
		if outvoted := q.cfg.Composite && m.inFlight != nil && m.outvoted; rollsBack && outvoted && !acquiring {
			left.Outvoted = left.Outvoted.With(i)
		}
		// An Acquire can arrive after the release if it is in flight, if its outcome is unknown, or if the store's
		// client may deliver it twice.
		left.entomb = left.entomb || acquiring || m.mayArriveLate || q.cfg.Doubles.Has(i)
	}
	return left
}

// LeftoversBlock reports whether the leftover votes may keep others from acquiring the lock. That is so if no quorum
// remains without the stores that have such a vote, have failed, are unhealthy or are in quarantine.
func (l *Lease) LeftoversBlock() bool {
	q := &l.q
	working := q.membersWhere(func(m *member) bool { return !m.outcome.failed() && m.outcome != Quarantined }) &^ q.unhealthy
	return !q.cfg.Rule.Met(working &^ l.Leftovers().Stores)
}

// Request returns the release that removes the votes.
func (l *Leftovers) Request() Request {
	r := l.cfg.Request
	r.Verb, r.Kind, r.Wait = Release, New, WaitNone
	r.Key, r.Owner, r.Mode, r.TTL = l.Key, l.owner, l.mode, l.TTL
	r.Limit, r.Entomb = l.cfg.CallLimit, l.entomb
	return r
}
