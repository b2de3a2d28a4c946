package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file removes a lease's votes from the stores, and finds out whether they were still there. A release goes to every
// store that may have a vote, and is retried until ReleaseLimit. The caller waits less long. For example, two of three
// stores acknowledge and the third is slow: the lock is free, so Release returns and the retries continue. If the two
// report instead that the vote was gone, another client may have held the lock, and the release reports that. A rollback is
// the release of a failed attempt.

// Lose ends the lease and sends nothing: its holder may still be stopping, so only its
// own Release may free the key.
func (q *Quorum) Lose() {
	if q.phase == PhaseHeld || q.Promoting() {
		q.lose()
	}
}

func (q *Quorum) lose() {
	q.phase = PhaseLost
	q.round.end()
	q.promotion = nil
	q.dropWants()
}

// Release releases the lease at every store that may have a vote for it.
func (q *Quorum) Release(now clock.Instant) {
	// Only the first release of a held lease shows whether its votes were missing. A later release
	// may find nothing because the first succeeded, and a rollback concerns other votes.
	q.heldVotes, q.goneVotes = 0, 0
	if q.phase == PhaseHeld {
		q.heldVotes = q.Votes()
	}
	q.phase = PhaseReleasing
	q.round.end()
	q.promotion = nil
	q.awaitLongCalls(now)
	for i := range q.members {
		q.members[i].want = wantNothing
		q.members[i].release = releaseOpen
	}
	q.releaseAll(now)
}

// ReleaseAs releases the owner of an outer lease at every member of a nested set.
func (q *Quorum) ReleaseAs(now clock.Instant, attempt uint32) {
	q.attempt = attempt
	for i := range q.members {
		q.members[i].assumeFootprint(attempt)
	}
	q.Release(now)
}

func (q *Quorum) releaseAll(now clock.Instant) {
	for i := range q.members {
		if m := &q.members[i]; m.mayHold() {
			m.scheduleRelease(now, q.cfg.ReleaseLimit)
		}
		q.flush(now, i)
	}
}

// A failed release is retried after 10 ms, later after up to a second. The pauses need no
// jitter, since each release concerns one owner and one store.
const (
	retryMin = 10 * time.Millisecond
	retryMax = time.Second
)

// onReleaseResponse handles the response to a Release.
func (q *Quorum) onReleaseResponse(now clock.Instant, i int, a Response) {
	m := &q.members[i]
	if q.phase == PhaseReleasing { // a rollback does not change the outcome of its attempt
		m.outcome, m.outcomeOfRelease = a.Outcome, true
	}
	if a.Outcome == NotHeld && m.release == releaseOpen && !q.cfg.Doubles.Has(i) {
		// No earlier release can have removed the vote. Either the store admitted another client,
		// or it lost the vote and is in quarantine.
		q.goneVotes = q.goneVotes.With(i)
		if q.LostBeforeRelease() && !q.cfg.Composite {
			m.want = wantStep
		}
	}
	switch a.Outcome {
	case Granted, NotHeld:
		// No later request can have left state there, because only one call per store is in
		// flight. If an earlier request may still arrive, the release left a tombstone.
		m.footprint = footprintNone
		m.releaseDue = false
		m.release.acknowledge()
	default:
		if m.releaseDue {
			m.release.fail()
			m.releaseRetryAt = now.Add(min(retryMin<<min(m.releaseTries, 10), retryMax))
			m.releaseTries++
		}
		if a.QuorumReleased {
			m.release.acknowledge()
		}
	}
}

// closeGrace is how long a closing Locker retries a release at failing stores after a quorum has
// acknowledged it. The lock is free without them, and their votes expire with the TTL.
const closeGrace = time.Second

// shortenReleaseDeadline limits pending releases to closeGrace if a quorum has responded.
func (q *Quorum) shortenReleaseDeadline(now clock.Instant) {
	if !q.cfg.Rule.Met(q.ReleaseState().Responded) {
		return
	}
	for i := range q.members {
		if m := &q.members[i]; m.releaseDue {
			m.releaseUntil = min(m.releaseUntil, now.Add(closeGrace))
		}
	}
}

// LostBeforeRelease reports whether the release found so many votes missing that another client
// may have held the lock.
func (q *Quorum) LostBeforeRelease() bool {
	return q.heldVotes&q.goneVotes != 0 && !q.cfg.Rule.Met(q.heldVotes&^q.goneVotes)
}

// ReleaseState is the progress of a release or a rollback.
type ReleaseState struct {
	// Responded holds the stores that responded or have no state for this owner.
	Responded Mask
	// Decided means that the caller of Release can stop waiting: every store has responded or failed
	// once, or a quorum has responded and only unhealthy or slow stores remain.
	Decided bool
	// Quiet means that nothing more will be sent or awaited.
	Quiet bool
}

// ReleaseState returns the progress of the release.
func (q *Quorum) ReleaseState() ReleaseState {
	var responded, open, late Mask
	quiet := true
	for i := range q.members {
		m := &q.members[i]
		if m.release.done() || !m.mayHold() {
			responded = responded.With(i)
		} else if m.release == releaseOpen {
			open = open.With(i)
			if m.slow || q.unhealthy.Has(i) {
				late = late.With(i)
			}
		}
		readsStep := m.responseDue() && m.call.verb == ReadStep
		if m.want == wantStep || readsStep {
			open = open.With(i)
		}
		if m.releaseDue || m.responseDue() || m.want != wantNothing {
			quiet = false
		}
	}
	decided := open == 0 || (open == late && q.cfg.Rule.Met(responded))
	return ReleaseState{Responded: responded, Decided: decided, Quiet: quiet}
}

// Unreleased returns the stores that could not be released within ReleaseLimit.
func (q *Quorum) Unreleased() Mask {
	return q.membersWhere(func(m *member) bool {
		return m.mayHold() && !m.releaseDue && (m.release == releaseFailed || m.release == releaseDoneLate)
	})
}
