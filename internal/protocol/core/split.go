package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file lets one of several single attempts win after they have split the votes of a free lock. For example, store c
// is down, client A has the vote of a, and client B that of b. Both fail and release their votes. A lease that waits would
// simply try again, but a single attempt would report a holder that does not exist. It is therefore repeated a few times.
// The client that had the arbiter's vote (arbiter.go) goes first, and the others pause for long enough to let it win.
//
// If the other votes form a quorum, they may belong to one holder or to several attempts. A client then judges by their
// age (see [voteAge]), which it misjudges if the clients use different TTLs. That, or very slow releases, can leave no winner.

const (
	splitAttempts = 4                    // the most that a lease makes if it may not wait
	splitPauseMin = 4 * time.Millisecond // allows for a competitor whose process is busy
	// splitYield is how many times longer the others pause. The first client needs a pause, a round trip for
	// its votes and one to confirm its token.
	splitYield = 4
)

// repeatAfterSplit schedules another attempt if the single one that has just failed may have split the votes, and
// reports whether it did so.
func (l *Lease) repeatAfterSplit(now clock.Instant) bool {
	q := &l.q
	ownVotes := q.Votes() | q.withVote(conceded) | q.splitMembers() // the last are nested sets in which it had some votes
	earlierVotes := q.membersWhere(func(m *member) bool { return m.contended() && m.contenderAge != ageNew })
	switch {
	case !q.repeatable, q.Failure() != FailureHeld:
		return false
	case ownVotes == 0:
		return false // it has blocked nobody, so a competitor can win without its help
	case !l.evidence.holder:
		return false // it has met only queued waiters
	case q.outvoted() && q.cfg.Rule.Met(earlierVotes):
		return false // a quorum had voted for others before this attempt began, so the lock is held
	case q.outvoted() && !q.goesFirst():
		return false // the new votes may belong to one holder or to several attempts, and one client suffices to find out
	}

	// The competitors' releases take about as long as the slowest response. The pause doubles in case they are slower.
	roundTrip := splitPauseMin
	for i := range q.members {
		if m := &q.members[i]; !m.outcome.failed() {
			roundTrip = max(roundTrip, m.took)
		}
	}
	pause := min(roundTrip<<(q.attempt-1), q.cfg.CallLimit/(2*splitYield)) // so that no client pauses for longer than CallLimit,
	pause = max(pause, roundTrip)                                          // unless the attempt would have to wait for its own rollback
	if q.goesFirst() {
		// An attempt normally starts with the stores that rejected the previous one. This one must regain the arbiter.
		q.blocking = 0
	} else {
		// The pause is random, because clients can disagree on the arbiter, so that none of them goes first.
		pause *= splitYield
		pause += time.Duration(l.random() % uint64(pause+1))
	}
	l.stage, l.retryAt = StageWaiting, now.Add(pause)
	l.lastFailure = FailureNone // a caller who gives up now must not be told that the lock is held
	return true
}

// goesFirst reports whether the attempt had the arbiter's vote. That does not count if it has passed over a vote that
// looked too old to arbitrate, because the owner of that vote may have a shorter TTL, and then goes first itself.
func (q *Quorum) goesFirst() bool {
	said, by := q.verdict()
	for n := 0; said == verdictOurs && q.identity.Ranking.At(n) != by; n++ {
		if q.members[q.identity.Ranking.At(n)].contended() {
			return false
		}
	}
	return said == verdictOurs
}
