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
// A split can still leave no winner if releases are very slow, if a store hangs, or if the clients use different TTLs and
// misjudge the age of a vote.

const (
	splitRepeats  = 3                    // how often a single attempt is repeated
	splitPauseMin = 4 * time.Millisecond // allows for a competitor whose process is busy
)

// repeatAfterSplit schedules another attempt if the single one that has just failed may have split the votes, and
// reports whether it did so.
func (l *Lease) repeatAfterSplit(now clock.Instant) bool {
	q := &l.q
	if q.final || q.Failure() != FailureHeld || !l.evidence.holder {
		return false
	}
	hadVote := q.Votes()|q.withVote(conceded)|q.splitMembers() != 0
	competitors := q.membersWhere(func(m *member) bool { return m.contended() && m.rival != rivalOld })
	if !hadVote || competitors == 0 {
		return false // this attempt has blocked nobody, or the other votes are too old to belong to an attempt
	}
	said, _ := q.verdict()
	if q.outvoted() {
		// The other votes form a quorum, so the lock is probably held. They may belong to several attempts
		// only if some are new. If so, only the client with the arbiter's vote finds out.
		earlier := q.Contended() & q.membersWhere(func(m *member) bool { return m.rival != rivalNew })
		if said != verdictOurs || q.cfg.Rule.Met(earlier) {
			return false
		}
	}

	// The competitors' releases take about as long as the slowest response. The pause doubles in case they are slower.
	roundTrip := splitPauseMin
	for i := range q.members {
		if m := &q.members[i]; !m.outcome.failed() {
			roundTrip = max(roundTrip, m.took)
		}
	}
	pause := min(roundTrip<<(q.attempt-1), q.cfg.CallLimit/8)
	if said == verdictOurs {
		q.blocking = 0 // it starts with the arbiter again, and so keeps its precedence
	} else {
		// The pause is random, because clients can disagree on the arbiter, so that none of them goes first.
		pause = 4*pause + time.Duration(l.random()%uint64(4*pause+1))
	}
	l.stage, l.retryAt = StageWaiting, now.Add(pause)
	return true
}
