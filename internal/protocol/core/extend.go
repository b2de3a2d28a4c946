package core

import (
	"math"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file renews a held lease. Its votes expire after the TTL, so it extends them in all stores concurrently, which is
// called a round. For example, with a TTL of 15 s and three stores, a round starts at 5 s. Once two stores have extended
// their votes, the lease is valid until 20 s, minus the allowance for clock drift. A round that times out leaves the
// validity unchanged. The lease is lost if the responses rule out a quorum.
//
// A round also sends a repair to each store that lacks the vote. That must not revive a lease that a later holder has
// replaced, for example with Force. A witness is a store from which such a holder has removed the vote, and a challenge
// is a response that suggests one. A repaired vote is unproven until a round has ruled that out. See "Repairs" and the
// invariants I1 to I8 in the package comment.

// Extend starts a round, which concurrently extends all votes to ttl from now and repairs stores
// without a vote. The lock must be held and still valid, and no round may be active.
func (q *Quorum) Extend(now clock.Instant, ttl time.Duration) {
	q.startRound(now, ttl)
	for i := range q.members {
		m := &q.members[i]
		if m.vote != granted {
			continue
		}
		m.want = wantExtend
		q.flush(now, i)
	}
	if now < q.until && !q.cfg.Nested { // only a valid lease may add votes
		q.repair(now)
	}
	q.checkRound(now)
}

func (q *Quorum) startRound(now clock.Instant, ttl time.Duration) {
	q.round = round{n: q.round.n + 1, active: true, start: now, ttl: ttl}
	q.roundRepeated = false
}

// ExtendAs starts a round in a nested set on behalf of the outer lease. It queries every member
// and counts those that return floor.
func (q *Quorum) ExtendAs(now clock.Instant, attempt uint32, floor int64, ttl time.Duration) {
	q.attempt = attempt
	q.targetToken = floor
	q.phase = PhaseHeld
	q.start = now
	q.until = now.Add(ttl)
	for i := range q.members {
		m := &q.members[i]
		m.vote, m.token = granted, max(floor, m.token)
		m.assumeFootprint(attempt)
	}
	q.Extend(now, ttl)
}

// onExtendResponse handles the response to an Extend that confirms a token or is part of a round.
func (q *Quorum) onExtendResponse(now clock.Instant, i int, c call, a Response) {
	m := &q.members[i]
	if !q.isCurrent(c) || m.vote != granted {
		return // I4
	}
	m.outcome = a.Outcome
	if c.round == q.round.n && a.Outcome == Granted {
		q.round.readers = max(q.round.readers, uint16(min(max(a.Readers, 0), math.MaxUint16)))
		q.noteAlone(m, c, a)
	}
	sameToken := a.Token == c.floor || q.cfg.Bugs.has(BugResponseNotCompared)
	mayMove := q.following && q.phase == PhaseHeld
	unowned := a.Outcome == NotHeld && q.cfg.Bugs.has(BugWriteBackUnowned)
	switch {
	case a.Outcome == Granted && sameToken, unowned:
		m.token = c.floor
		m.failedConfirms = 0
		m.extendedRound, m.lapsed = c.round, false
	case a.Outcome == Granted:
		// Any token other than the floor means that ownership was interrupted: the vote expired
		// and another owner came and went, or one of our delayed requests was granted again. The
		// vote is lost, and the store's current vote does not count.
		m.outcome = NotHeld
		q.loseVote(i, a)
	case a.Outcome.failed():
		m.failedConfirms++
		if q.phase == PhaseAcquiring && m.failedConfirms >= 2 {
			m.vote = indeterminate
		}
	case a.Outcome == Mismatch && mayMove && !q.cfg.Bugs.has(BugMismatchDropsVote):
		// The store has reached another stage, but keeps the vote for the lease to use after it moves.
	default:
		// A counter above the token means that the store has since granted the key to another owner.
		m.takenOver, m.forced = a.Token > c.floor, a.Forced
		q.loseVote(i, a)
	}
}

// checkRound decides whether the current round has succeeded, failed or finished.
func (q *Quorum) checkRound(now clock.Instant) {
	if !q.round.active {
		return
	}
	done, possible, waiting := q.roundProgress()
	proven := done &^ q.unproven()
	verified := q.cfg.Rule.Met(proven)
	if q.witnessRule().Met(proven) {
		q.dismissChallenge()
	}
	if q.inDoubt() {
		possible &^= q.unproven()
	}
	repairable := q.repairable(now)
	unopposed := !waiting && !q.inDoubt()
	succeeds := !q.round.won && q.renews(done) && (verified || unopposed)
	mayDismiss := q.inDoubt() && (q.witnessRule().Met(possible) || q.checksQuarantine())
	hopeless := !q.round.won && !succeeds && !mayDismiss && !q.cfg.Rule.Met(possible|repairable)
	switch {
	case hopeless || q.forcedOut(): // I5
		q.round.active = false
		q.lose()
		return
	case succeeds && !q.renews(done&^q.addedInRound()):
		q.repeatRound(now, done)
		return
	case succeeds:
		q.winRound(now)
		q.checkRound(now) // again, because fewer calls may be awaited now
		return
	}
	if q.round.won && q.until == q.roundValidity() {
		q.forgetStaleVotes()
	}
	if q.round.won || (unopposed && repairable != 0) {
		waiting = q.repair(now) || waiting // repeated, because any response may reveal a missing vote
	}
	if !q.round.won && !waiting {
		waiting = q.membersWhere(q.repairing) != 0
	}
	if !waiting || q.roundRejected() {
		q.round.active = false
	}
}

// winRound renews the lease.
func (q *Quorum) winRound(now clock.Instant) {
	q.round.won = true
	q.proveVotes()
	q.confirmedPosition = q.position
	q.ttl = q.round.ttl
	q.until = max(q.until, q.roundValidity())
	q.restoreCallLimit(now)
}

// repeatRound queries the possible witnesses once more, so that they can report a later holder that preceded a
// repair in this round. The round keeps its start, and does not wait again for votes that it has failed to extend.
// A round that has been repeated already fails instead.
func (q *Quorum) repeatRound(now clock.Instant, extended Mask) {
	if q.roundRepeated {
		q.round.active = false
		return
	}
	q.round.n++
	q.roundRepeated = true
	for i := range q.members {
		switch m := &q.members[i]; {
		case extended.Has(i):
			m.want = wantExtend
		case m.absence != absenceHarmless && q.mayRepair(i):
			m.want, m.repairedRound = wantRepair, q.round.n
		}
		q.flush(now, i)
	}
}

// roundProgress returns the votes that the round has extended, those that it has or still may extend,
// and whether it awaits a response.
func (q *Quorum) roundProgress() (done, possible Mask, waiting bool) {
	for i := range q.members {
		m := &q.members[i]
		if m.vote == granted || q.repairing(m) {
			possible = possible.With(i)
		}
		if m.vote == granted && m.extendedRound == q.round.n {
			done = done.With(i)
		} else if q.roundAwaits(m) {
			waiting = true
		}
	}
	return done, possible, waiting
}

// roundAwaits reports whether the round waits for a request to m that is in flight or has yet to be sent.
func (q *Quorum) roundAwaits(m *member) bool {
	mayChallenge := m.absence != absenceHarmless && !q.round.won // even in response to a backfill that preceded the round
	sent := m.busy() && m.call.verb != Release && (m.call.round == q.round.n || mayChallenge)
	requested := sent || m.want != wantNothing
	// A request that follows a rollback can be blocked for ReleaseLimit, and must not delay the next round.
	dispensable := q.round.won && m.releaseDue
	return requested && !m.overdue() && !dispensable
}

// renews reports whether extending the given votes renews the lease.
func (q *Quorum) renews(extended Mask) bool {
	if q.cfg.Bugs.has(BugOldQuorumRenews) && q.awaitsJointQuorum() {
		return q.cfg.Bridge.Old.Met(extended)
	}
	return q.cfg.Rule.Met(extended)
}

// roundValidity returns the end of the validity that the current round provides.
func (q *Quorum) roundValidity() clock.Instant {
	return q.round.start.Add(q.round.ttl - q.drift(q.round.ttl))
}
