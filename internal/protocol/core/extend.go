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
// is a response that suggests one. A repaired vote is unproven until a round has ruled that out. checkRound makes all
// of these decisions. "Repairs" in the package comment has the safety argument, and I1 to I8 are its invariants.

// round is one extension of all votes. Rounds of a lease never overlap.
type round struct {
	n       uint32
	forced  Mask // the stores that have reported a Force since the round began
	state   roundState
	readers uint16 // highest reader count in any response
	start   clock.Instant
	ttl     time.Duration
}

// roundState is the progress of the latest round. startRound enters roundUndecided, and checkRound continues:
//
//	roundUndecided -> roundWon, roundFailed or roundRepeated
//	roundRepeated  -> roundWon or roundFailed
//	roundWon       -> roundComplete
type roundState uint8

const (
	roundFailed    roundState = iota // it has ended without renewing the lease, or there has been none
	roundUndecided                   // it awaits a quorum
	roundRepeated                    // it awaits a quorum for the second time, to prove votes that it has added
	roundWon                         // it has renewed the lease, and awaits the remaining stores
	roundComplete                    // it has renewed the lease and has ended
)

func (r *round) undecided() bool { return r.state == roundUndecided || r.state == roundRepeated }
func (r *round) active() bool    { return r.undecided() || r.state == roundWon }
func (r *round) won() bool       { return r.state == roundWon || r.state == roundComplete }

// end stops waiting for responses.
func (r *round) end() {
	if r.won() {
		r.state = roundComplete
	} else {
		r.state = roundFailed
	}
}

// Extend starts a round, which concurrently extends all votes to ttl from now and repairs stores
// without a vote. The lock must be held and still valid, and no round may be active.
func (q *Quorum) Extend(now clock.Instant, ttl time.Duration) {
	q.startRound(now, ttl)
	for i := range q.Votes().All() {
		q.request(now, i, wantExtend)
	}
	if now < q.until && !q.cfg.Nested { // only a valid lease may add votes
		q.repair(now)
	}
	q.checkRound(now)
}

func (q *Quorum) startRound(now clock.Instant, ttl time.Duration) {
	q.round = round{n: q.round.n + 1, state: roundUndecided, start: now, ttl: ttl}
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
	case a.Outcome == Granted && sameToken, unowned: // the vote is extended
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
		// The store may still have the vote. An attempt tries once more, and a held lease in each round.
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

// loseVote handles a response that shows that the vote of store i has ended.
func (q *Quorum) loseVote(i int, a Response) {
	m := &q.members[i]
	m.vote = rejected
	if q.phase == PhaseHeld && !m.lapsed { // it cannot have expired
		m.absence = max(m.absence, absenceVanished)
	} else {
		m.absence = absenceHarmless
	}
	if a.Forced {
		q.round.forced = q.round.forced.With(i)
	} else {
		q.round.forced = q.round.forced.Without(i)
	}
	q.noteMissing(m, a)
}

// checkRound decides whether the current round has renewed the lease, has failed, or shows that the lease is lost.
func (q *Quorum) checkRound(now clock.Instant) {
	if !q.round.active() {
		return
	}
	rule := q.cfg.Rule
	extended := q.membersWhere(func(m *member) bool { return m.vote == granted && m.extendedRound == q.round.n })
	waiting := q.membersWhere(q.roundAwaits)&^extended != 0

	// Every quorum includes a witness of any later holder. In a membership change, that holds for the old set until
	// the first joint quorum: its validity ends before the new set opens, and every joint quorum contains an old one.
	witnesses := rule
	if q.awaitsJointQuorum() {
		witnesses = q.cfg.Bridge.Old
	}

	// A quorum of proven votes therefore dismisses all challenges. The exception is a Force that was reported in
	// this round, which may have reached the other stores after they responded.
	proven := extended &^ q.unproven()
	if witnesses.Met(proven) {
		q.challenged = q.round.forced != 0
		for i := range q.members {
			q.members[i].absence = absenceHarmless
		}
	}

	// A Force ends the lease (I5), unless it has failed, because a quorum may still have the lease's own token. Proven
	// votes above that token do not count here: they may have been proven while the reporting store was silent.
	forced := q.membersWhere(func(m *member) bool { return m.forced && m.vote != granted })
	if forced != 0 && !q.cfg.Nested && !q.cfg.Bugs.has(BugChallengeIgnored) {
		mayHaveOwnToken := q.membersWhere(func(m *member) bool { return m.token <= q.targetToken })
		if !rule.Met(mayHaveOwnToken &^ forced) {
			q.lose()
			return
		}
	}

	// A round that has renewed the lease only adds the missing votes. Any response may reveal another one.
	if q.round.won() {
		if q.until == q.roundValidity() && !q.cfg.Nested {
			for i := range q.members { // the holder no longer relies on a round that counted the stale votes
				q.members[i].staleVote = false
			}
		}
		if requested := q.repair(now); !requested && !waiting {
			q.round.end()
		}
		return
	}

	// A quorum of proven votes renews the lease immediately. Any other quorum must first give all stores the
	// chance to challenge it.
	inDoubt := q.inDoubt()
	unopposed := !waiting && !inDoubt
	renews := rule.Met
	if q.cfg.Bugs.has(BugOldQuorumRenews) {
		renews = witnesses.Met
	}
	if renews(extended) && (rule.Met(proven) || unopposed) {
		// A vote that this round has itself added may be newer than the responses of the witnesses.
		tooNew := q.unproven() & q.membersWhere(func(m *member) bool { return m.provenBy > q.round.n })
		switch {
		case renews(extended &^ tooNew), q.cfg.Bugs.has(BugRoundNotRepeated):
			q.winRound(now, extended)
			q.checkRound(now) // again, because fewer calls may be awaited now
		case q.round.state == roundUndecided:
			q.repeatRound(now, extended)
		default:
			q.round.end()
		}
		return
	}

	// The round has no quorum yet. The lease is lost (I5) if nothing can provide one any more.
	repairing := q.membersWhere(q.repairing)
	possible := q.Votes() | repairing
	var repairable Mask
	mayDismiss := false
	switch deleted := !witnesses.Met(Full(len(q.members)) &^ q.rejectedWith(NotHeld)); {
	case inDoubt:
		// Only proven votes can answer a challenge, unless a store's quarantine is about to explain it.
		possible &^= q.unproven()
		checking := q.membersWhere(func(m *member) bool {
			return m.absence == absenceSuspect && (m.want == wantStep || m.responseDue())
		})
		mayDismiss = witnesses.Met(possible) || (checking != 0 && !q.challenged)
	case deleted:
		// More votes are missing than the set tolerates, so an operator may have deleted them on purpose.
	case now < q.until && !q.cfg.Nested:
		// The lease's validity rules out a later holder, so it may count on further repairs.
		repairable = q.membersWhere(func(m *member) bool { return !m.staleVote && m.outcome != Mismatch && m.outcome != Twin })
	}
	if !mayDismiss && !rule.Met(possible|repairable) {
		q.lose()
		return
	}

	// The round fails once it has nothing to wait for. The lease keeps its validity, and may start another.
	if unopposed && repairable != 0 {
		waiting = q.repair(now)
	}
	if (!waiting && repairing == 0) || q.roundRejected() {
		q.round.end()
	}
}

// roundAwaits reports whether the round waits for a request to m that is in flight or has yet to be sent.
func (q *Quorum) roundAwaits(m *member) bool {
	switch {
	case m.overdue():
		return false
	case m.releaseDue && q.round.won():
		return false // a request that follows a rollback can be blocked for ReleaseLimit, and must not delay the next round
	case m.want != wantNothing:
		return true
	}
	mayChallenge := m.absence != absenceHarmless && !q.round.won() // even in response to a backfill that preceded the round
	return m.busy() && m.call.verb != Release && (m.call.round == q.round.n || mayChallenge)
}

// winRound renews the lease with the votes that the round has extended.
func (q *Quorum) winRound(now clock.Instant, extended Mask) {
	q.round.state = roundWon
	for i := range q.members {
		m := &q.members[i]
		m.lapsed = !extended.Has(i)
		if m.provenBy <= q.round.n { // the vote was added before the round began, and is now proven
			m.provenBy = 0
		}
	}
	q.confirmedPosition = q.position
	q.ttl = q.round.ttl
	q.until = max(q.until, q.roundValidity())
	q.restoreCallLimit(now)
}

// repeatRound queries the possible witnesses once more, so that they can report a later holder that preceded a
// repair in this round. The round keeps its start, and does not wait again for votes that it has failed to extend.
func (q *Quorum) repeatRound(now clock.Instant, extended Mask) {
	q.round.state = roundRepeated
	q.round.n++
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

// roundValidity returns the end of the validity that the current round provides.
func (q *Quorum) roundValidity() clock.Instant {
	return q.round.start.Add(q.round.ttl - q.drift(q.round.ttl))
}
