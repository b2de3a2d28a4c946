package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file transfers a held lease to another process. The first process detaches the lease, which leaves its
// votes in the stores. The second resumes it by extending those votes, with the same owner and token.
//
// That extension succeeds only for votes with exactly the lease's token. A holder sometimes gives its votes a
// higher one, so that it can add a vote in a store whose counter has passed its token (see Quorum.raise). This
// file therefore also decides whether a lease can be resumed at present, and on which set. Resume must not
// accept a higher token, because a delayed request can obtain such a vote after another holder has come and gone.

// Resume takes over a lease that another process gave up with Detach. As in a renewal, it sends
// every store an Extend for exactly that owner and token. The lock is held once a quorum has
// extended it, regardless of the other process's view.
func (l *Lease) Resume(now clock.Instant, attempt uint32, token int64) {
	if l.stage != StageWaiting {
		return
	}
	l.stage = StageResuming
	l.q.resume(now, attempt, token, l.cfg.Request.TTL)
	l.settle(now)
}

// settleResume starts the hold or fails the lease, once the round of Resume has a result.
func (l *Lease) settleResume(now clock.Instant) {
	active, won := l.q.RoundState()
	switch {
	case won && l.withinMargin(now):
		l.notResumed(EndDecided, FailureNoQuorum) // the stores were too slow, and the caller may try again
	case won:
		l.inRound = active
		l.wonReported = true // this round starts the hold, so it is not reported as a renewal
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
		l.stage, l.inRound = StageReleased, false
		l.q.Lose()
		l.dropRequests()
	}
	l.settle(now)
}

// ChangingMode reports whether a mode change is in progress. The stores may then have votes from
// different attempts of the owner.
func (l *Lease) ChangingMode() bool { return l.requests != nil && len(l.requests.changes) > 0 }

// Unresumable reports whether so many votes have a higher token than the lease that another process could not
// resume it on its current set. A later round gives the votes a common token again.
func (l *Lease) Unresumable() bool {
	return l.q.votesAboveToken() != 0 && !l.cfg.Rule.Met(l.q.resumableVotes())
}

// ResumableOnOldSet reports whether a lease that a membership change has moved to the joint set could
// still be resumed on the old set. The stores must still serve that set, and an old quorum must have the lease's token.
func (l *Lease) ResumableOnOldSet() bool {
	onJointSet := l.q.position == PositionJoint
	oldSetStillServed := l.target == PositionBridge // the client's position while the stores serve both sets
	return onJointSet && oldSetStillServed && l.cfg.Bridge.Old.Met(l.q.resumableVotes())
}

// resumableVotes returns the votes that Resume could confirm.
func (q *Quorum) resumableVotes() Mask { return q.Votes() &^ q.votesAboveToken() }

// votesAboveToken returns the votes that have a higher token than the lease, or are about to get one.
func (q *Quorum) votesAboveToken() Mask {
	return q.membersWhere(func(m *member) bool {
		raising := m.want == wantRaise || (m.busy && m.call.floor > q.targetToken)
		return m.vote == granted && (m.token > q.targetToken || raising)
	})
}

// resume starts a round for an owner from another process. The lease is not valid until the round
// succeeds, and requests from that process may still arrive.
func (q *Quorum) resume(now clock.Instant, attempt uint32, token int64, ttl time.Duration) {
	for i := range q.members {
		q.members[i].mayArriveLate = true
	}
	q.resumed, q.lateRequest = true, true
	q.ExtendAs(now, attempt, token, ttl)
	q.until = now // ExtendAs assumes that the lease is valid already
}

// joinsUnraised reports whether a resumed lease adds a vote in a store whose counter is ahead without raising
// its other votes; see noteOvertaken. They keep their token, so the marshaled lease stays valid. A nested
// set does not qualify, because it can admit a later holder whose token is below its highest counter.
func (q *Quorum) joinsUnraised(now clock.Instant) bool {
	return q.resumed && !q.cfg.Composite && q.mayGrantLate(now)
}
