package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file decides when a successful round is followed by another one before the next renewal is due, because
// the lease still lacks a vote. [Quorum.firstRoundAt] decides the same for a lease that has just been acquired.

// A lease that is joining further stores repeats its round after joinPause, doubling up to maxJoinRounds times.
const (
	joinPause     = 25 * time.Millisecond
	maxJoinRounds = 8
)

// scheduleJoinRound moves the next renewal forward while the lease lacks a joint quorum, because a membership
// change waits for it, or while a resumed lease needs another round for its spare vote.
func (l *Lease) scheduleJoinRound(now clock.Instant) {
	overtaken := l.q.membersWhere(func(m *member) bool { return m.retriable() && m.overtaken() })
	lacksSpare := l.q.joinsUnraised(now) && overtaken != 0
	joining := l.q.position == PositionBridge || lacksSpare
	if joining && l.cfg.RenewEvery > 0 && l.joinRounds < maxJoinRounds {
		l.renewAt = min(l.renewAt, now.Add(joinPause<<l.joinRounds))
		l.joinRounds++
	}
}

// A lease that finds a store occupied repeats its round after repairPause, up to maxRepairRounds times in a row.
// The pause does not grow, because clients that poll the lock are no less likely to occupy the store later.
const (
	repairPause     = 20 * time.Millisecond
	maxRepairRounds = 20
)

// An obstacle is a rejected repair that an early round may overcome. obstacleHash identifies a set of
// obstacles by the counters of their stores, which change with each new vote. The hash of a set is the sum of
// the hashes of its elements, and 0 for the empty set. A collision only leaves a repair to the next renewal.
type obstacleHash uint8

// obstacleIn returns the hash of the obstacle that a rejected repair shows, or 0 if an early round would not help.
func (q *Quorum) obstacleIn(now clock.Instant, a Response) obstacleHash {
	if q.occupiedByAttempt(now, a) || q.needsSecondRaise(now, a) {
		return 1 + obstacleHash(a.Token&63)
	}
	return 0
}

// occupiedByAttempt reports whether a repair was rejected because of a vote that is new enough to belong to an
// attempt in progress, and can succeed once that vote is released. Like oldHolder, it assumes equal TTLs.
func (q *Quorum) occupiedByAttempt(now clock.Instant, a Response) bool {
	newVote := a.Left > 0 && q.ttl-a.Left <= q.cfg.CallLimit
	staysAhead := a.Token > q.targetToken && q.mayGrantLate(now)
	return newVote && !staysAhead && !a.Forced
}

// needsSecondRaise reports whether a repair was rejected by a counter that is beyond the only raise of this round.
func (q *Quorum) needsSecondRaise(now clock.Instant, a Response) bool {
	beyondRaise := a.Token > max(q.targetToken, q.raiseAbove+raiseAhead)
	return beyondRaise && !q.mayGrantLate(now) && !a.Forced
}

// scheduleRepairRound moves the next renewal forward while other clients' attempts keep the lease from a store.
// The lease would otherwise tolerate one failure fewer for at least a whole renewal period. Votes that have
// outlasted the early rounds get no further ones, because a vote with a longer TTL can look new for many periods.
func (l *Lease) scheduleRepairRound(now clock.Instant) {
	var obstacles obstacleHash
	for i := range l.q.members {
		if m := &l.q.members[i]; m.retriable() {
			obstacles += m.obstacle
		}
	}
	if l.repairRounds == maxRepairRounds {
		l.lastingObstacles = obstacles
	}
	if obstacles == 0 || obstacles == l.lastingObstacles || l.cfg.RenewEvery <= 0 {
		l.repairRounds = 0
		return
	}
	l.renewAt = min(l.renewAt, now.Add(repairPause))
	l.repairRounds++
}
