package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file adds a held lease's vote to the stores that lack it, which is called a repair. For example, a lease has won
// with stores a and b, and has no vote to spare if one of them fails. After 200 ms, it therefore also requests the vote
// of c. If the counter of c is above the lease's token, c rejects that, and the lease asks again with the counter as the
// vote's token.
//
// Such a counter may stem from a failed attempt, which is harmless, or from a later holder that has replaced the lease,
// for example with Force. The vote is therefore unproven until a round of renewals has ruled out a later holder. A
// challenge is a response that suggests one, and a witness is a store from which it has removed our vote. "Repairs" in
// the package comment has the safety argument.
//
// A vote that a crashed client has left in a store can outlast the lease, and keep it from adding its own. Until the
// lease has that vote, it tolerates one fewer store failure.
//
// A nested CombinedStore votes with just a quorum of its stores. Its other stores vote only at the first renewal, not
// after 200 ms. One whose counter exceeds the token of the nested set's vote never votes, so a single failure can then
// cost the vote of the whole nested set. An outer set of at least three nested sets tolerates that, and the Zones
// strategy avoids it.

const (
	// backfillDelay is the time from the start of an attempt to its backfill: the requests to the stores
	// that were not needed for the quorum. A lock that is released sooner costs those stores nothing.
	backfillDelay = 200 * time.Millisecond
	// repairPause is the time after which a store that another client occupies is asked again. It doubles
	// while the same vote is in the way, unless a round depends on that store.
	repairPause = 20 * time.Millisecond
	// overtakeBy is added to a counter that has advanced again before the repair arrived.
	overtakeBy = 1024
)

// repair requests the missing votes, at most once in each round, and reports whether it sent any request.
// A vote that the round finds missing is not repaired until the round has the other responses. The lease could
// otherwise restore votes that an operator has deleted.
func (q *Quorum) repair(now clock.Instant) (requested bool) {
	for i := range q.members {
		m := &q.members[i]
		nestedSkips := q.cfg.Nested && m.outcome != NotHeld // it repairs only the votes that it has found missing
		if m.repairedRound == q.round.n || nestedSkips || !q.mayRepair(i) {
			continue
		}
		m.want, m.repairedRound = wantRepair, q.round.n
		q.flush(now, i)
		requested = true
	}
	return requested
}

// mayRepair reports whether store i can be sent a repair now.
func (q *Quorum) mayRepair(i int) bool {
	switch m := &q.members[i]; {
	case m.vote == granted || m.staleVote:
		return false // the holder may rely on the vote that the store has
	case !m.available() || m.releaseDue:
		return false // another request comes first
	case q.inDoubt() && m.token > q.targetToken:
		return false // the counter may be that of a later holder
	case q.skipOptional(i):
		// The estimate of an unhealthy store may be out of date, and a lease without that store's vote tolerates one
		// failure fewer. The store is therefore skipped only while other calls are testing it, so that requests do
		// not pile up if it hangs, and only if the lease can be renewed without it.
		return q.idle.Has(i) || !q.cfg.Rule.Met(q.Votes()&^q.unhealthy)
	}
	return true
}

// repairing reports whether a repair of m is in flight. Even one that was sent before the round may
// provide a vote to extend.
func (q *Quorum) repairing(m *member) bool {
	return m.responseDue() && m.call.kind == Repair && m.call.attempt == q.attempt
}

// unproven returns the stores whose vote, or the repair in flight, does not show that there was no later holder.
func (q *Quorum) unproven() Mask {
	if q.cfg.Bugs.has(BugUnprovenCounts) {
		return 0
	}
	return q.membersWhere(func(m *member) bool {
		return m.provenBy != 0 || (m.vote != granted && m.token > q.targetToken)
	})
}

// noteMissing records the counter of a store that has no vote for the lease, and any challenge. A store that has lost
// its data issues no token while the lease is valid, so a higher counter where a vote has vanished suggests a takeover.
func (q *Quorum) noteMissing(m *member, a Response) {
	if q.phase != PhaseHeld || q.cfg.Nested {
		return // a nested set has no memory, so all of its votes need the same token
	}
	takenOver := m.absence != absenceHarmless && a.Token > max(q.targetToken, m.token)
	m.token = max(m.token, a.Token)
	mayBeEmptied := a.Outcome != Granted && !a.Forced
	switch {
	case q.cfg.Bugs.has(BugChallengeIgnored):
	case takenOver && mayBeEmptied && q.mode == Shared: // another reader's repair also raises the counter
		m.absence, m.want = absenceSuspect, wantStep
	case takenOver || a.Forced:
		q.challenged = true
	}
}

// inDoubt reports whether there is a challenge, including one that a quarantine may still explain.
func (q *Quorum) inDoubt() bool {
	return q.challenged || q.membersWhere(func(m *member) bool { return m.absence == absenceSuspect }) != 0
}

// retryRepair handles a store that has rejected a held lease, and decides when to ask it again.
func (q *Quorum) retryRepair(now clock.Instant, i int, c call, a Response) {
	m := &q.members[i]
	advanced := a.Token > max(c.floor, m.token)
	onlyCounterInWay := c.kind == Repair && advanced && a.Left == 0
	q.noteMissing(m, a)
	switch {
	case q.cfg.Nested || !m.contended():
		// The next round asks again.
	case onlyCounterInWay && q.mayRepair(i):
		if c.floor > q.targetToken {
			m.token += overtakeBy
		}
		m.want = wantRepair
	default:
		if advanced {
			q.repairPauses = 0
		}
		q.postponeBackfill(now)
	}
}

// postponeBackfill schedules another backfill after a pause.
func (q *Quorum) postponeBackfill(now clock.Instant) {
	if renewalPending := q.round.n > 0 && !q.round.won(); renewalPending {
		q.repairPauses = 0
	}
	q.scheduleBackfill(now.Add(repairPause << q.repairPauses))
}

// scheduleBackfill schedules a backfill at the given time, unless one is due earlier or the lease is too new.
func (q *Quorum) scheduleBackfill(at clock.Instant) {
	q.repairAt = min(q.repairAt, max(at, q.start.Add(backfillDelay)))
}

// backfillAt returns when to call backfill.
func (q *Quorum) backfillAt() clock.Instant {
	if q.phase != PhaseHeld || q.backfillDeferred {
		return Never
	}
	return q.repairAt
}

// backfill requests the votes of the working stores that lack one.
func (q *Quorum) backfill(now clock.Instant) {
	q.repairAt = Never
	q.repairPauses = min(q.repairPauses+1, maxBackoffDoublings)
	for i := range q.members {
		switch m := &q.members[i]; {
		case m.vote == granted:
			// Nothing is missing.
		case m.outcome != NotAsked && m.outcome != Contended && m.outcome != Granted:
			// A store that has failed or lost the vote is left to the rounds.
		case q.mayRepair(i):
			q.request(now, i, wantRepair)
		default:
			q.postponeBackfill(now)
		}
	}
}

// Backfill requests the missing votes at once. A NoticeExtended with serial, which must not be 0, follows when
// no store that lacks a vote is awaited, or the lease ends or changes its mode. It replaces the notice of an earlier call.
func (l *Lease) Backfill(now clock.Instant, serial uint32) {
	l.expire(now)
	l.ensureRequests().backfill = serial
	if l.q.phase == PhaseHeld {
		l.q.backfill(now)
	}
	l.settle(now)
}

// settleBackfill emits the notice for Backfill if it is due.
func (l *Lease) settleBackfill() {
	r := l.requests
	if r == nil || r.backfill == 0 {
		return
	}
	awaited := l.q.membersWhere(func(m *member) bool { return m.vote != granted && m.responseDue() })
	if awaited == 0 || l.stage != StageHeld || l.ChangingMode() {
		l.emit(Notice{Kind: NoticeExtended, Serial: r.backfill, OK: l.stage == StageHeld})
		r.backfill = 0
	}
}

// BackfillDue reports whether it is time to request the votes that the lease lacks.
func (l *Lease) BackfillDue(now clock.Instant) bool {
	return l.q.phase == PhaseHeld && now >= l.q.repairAt
}

// DeferBackfill sets whether those requests must wait. Next ignores a deferred backfill, so the driver
// must call Wake after it lifts the deferral.
func (l *Lease) DeferBackfill(deferred bool) { l.q.backfillDeferred = deferred }

// Backfilling reports whether requests for missing votes are deferred or in flight.
func (l *Lease) Backfilling() bool {
	return (l.q.phase == PhaseHeld && l.q.backfillDeferred) || l.q.membersWhere(l.q.repairing) != 0
}
