package core

import (
	"github.com/quorumlock/quorum/clock"
)

// This file transfers a held lease to another process, without a moment in which the lock is free. For example, a server
// that restarts hands its lock to its successor. The first process detaches the lease, which leaves its votes in the
// stores. The second resumes it by extending those votes, with the same owner and token.
//
// That extension succeeds only for votes with exactly the token that the first process knew for each store. Resume must
// not accept a higher token, because a delayed request can obtain such a vote after another holder has come and gone.

// RepairedVote describes a vote that was added after the acquisition, with a token above the lease's. It is unproven
// until a renewal has shown that it hides no later holder. The zero value stands for any other vote, or none.
type RepairedVote struct {
	Token    int64
	Unproven bool
}

// RepairedVotes returns what Resume needs to know about the vote of each store. A lease that has yet to collect a
// joint quorum omits its unproven votes, because it may be resumed without the old stores, which alone can prove them.
func (l *Lease) RepairedVotes() []RepairedVote {
	q := &l.q
	joining := q.position == PositionBridge || q.awaitsJointQuorum()
	votes := make([]RepairedVote, len(q.members))
	for i := range q.members {
		m := &q.members[i]
		unproven := m.provenBy != 0
		if m.vote == granted && m.token > q.targetToken && !(unproven && joining) {
			votes[i] = RepairedVote{m.token, unproven}
		}
	}
	return votes
}

// Resume takes over a lease that another process gave up with Detach. As in a renewal, it sends
// every store an Extend for exactly that owner and token. The lock is held once a quorum has
// extended it, regardless of the other process's view. votes is nil or has an entry for each store.
func (l *Lease) Resume(now clock.Instant, attempt uint32, token int64, votes []RepairedVote) {
	if l.stage != StageWaiting {
		return
	}
	l.stage = StageResuming
	l.q.resume(now, attempt, token, votes)
	l.settle(now)
}

// settleResume starts the hold or fails the lease, once the round of Resume has a result.
func (l *Lease) settleResume(now clock.Instant) {
	active, won := l.q.RoundState()
	switch {
	case won && l.withinMargin(now):
		l.notResumed(EndDecided, FailureNoQuorum) // the stores were too slow, and the caller may try again
	case won:
		if active {
			l.renewalStep = renewalWon // this round starts the hold, so it is not reported as a renewal
		}
		l.roundAt = l.q.round.start
		l.startHolding(now, l.roundAt)
	case l.q.Phase() == PhaseLost:
		l.notResumed(EndDecided, FailureHeld)
	case !active:
		l.notResumed(EndDecided, FailureNoQuorum)
	}
}

// notResumed ends a lease that could not be resumed. It sends no release, because the lock may
// belong to another client.
func (l *Lease) notResumed(why End, failure Failure) {
	l.stage = StageFailed
	l.end = why
	l.lastFailure = failure
	l.q.Lose()
	l.emit(Notice{Kind: NoticeFailed, Failure: failure, End: why})
}

// Detach ends a held lease locally without notifying the stores, so that another process can
// resume it. The lease must end first, or both processes would consider the lock held.
func (l *Lease) Detach(now clock.Instant) {
	l.expire(now)
	if l.stage == StageHeld {
		l.stage, l.renewalStep = StageReleased, renewalNone
		l.q.Lose()
		l.dropRequests()
	}
	l.settle(now)
}

// Detached reports whether Detach has ended the lease. A release that is not delayed would have changed the phase.
func (l *Lease) Detached() bool {
	return l.stage == StageReleased && l.q.phase == PhaseLost && l.releaseStep != releaseDelayed
}

// ChangingMode reports whether a mode change is in progress. The stores may then have votes from
// different attempts of the owner.
func (l *Lease) ChangingMode() bool { return l.requests != nil && len(l.requests.changes) > 0 }

// resume starts a round for an owner from another process. The lease is not valid until the round
// succeeds, and requests from that process may still arrive.
func (q *Quorum) resume(now clock.Instant, attempt uint32, token int64, votes []RepairedVote) {
	for i := range q.members {
		q.members[i].footprint = footprintDelayed
	}
	for i, v := range votes {
		q.members[i].token = v.Token
		if v.Unproven {
			q.members[i].provenBy = q.round.n + 1
		}
	}
	q.ExtendAs(now, attempt, token, q.cfg.Request.TTL)
	q.until = now // ExtendAs assumes that the lease is valid already
}
