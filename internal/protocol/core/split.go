package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file lets one attempt win after concurrent attempts have split the votes. For example, store c is down, client A
// has the vote of a, and client B that of b. The first store in the shared order, a, is the arbiter (arbiter.go), so B
// releases its vote. A retries b until it gets that vote. It must not retry for long, because b might instead belong to a
// real holder. One rule says when a split ends: at [Quorum.splitEnd].
//
//   - Before that instant, an attempt that a quorum has rejected may retry, because the owners of those
//     votes may have given up (retryRejected). It sends no retry whose response would come later.
//   - At that instant, the votes that the winner lacks are free, so its backfill obtains them.
//
// The instant does not limit the retries of an attempt that no quorum has rejected.
//
// A split can still leave no winner if releases are very slow, if a store hangs, or if the clients use different TTLs and
// misjudge the age of a vote. Contenders that wait for a hung store keep their votes, which blocks the key for up to
// CallLimit. Of the other orders, InOrder has a winner if all stores are available, FirstThenRest if all clients reach
// all stores, and AllAtOnce unless the votes split at every try.

// splitEnd returns the instant by which the losers of a split vote have given up. It allows for at least
// one retry: three round trips to a quorum, a pause and some slack.
func (q *Quorum) splitEnd() clock.Instant {
	return q.start.Add(max(backfillDelay, 3*q.quorumRoundTrip()+3*hedgeMin))
}

// quorumRoundTrip returns the response time of the fastest quorum, or 0 if no quorum has responded.
func (q *Quorum) quorumRoundTrip() (roundTrip time.Duration) {
	for i := range q.members {
		took := q.members[i].took
		asFast := q.membersWhere(func(m *member) bool { return (m.vote == granted || m.outcome == Contended) && m.took <= took })
		if q.cfg.Rule.Met(asFast) && (roundTrip == 0 || took < roundTrip) {
			roundTrip = max(took, 1)
		}
	}
	return roundTrip
}

// pastSplitEnd returns the stores whose response to a retry would arrive after the winner's splitEnd.
func (q *Quorum) pastSplitEnd(now clock.Instant) Mask {
	end := q.splitEnd().Add(-hedgeMin) // the winner may have started earlier; see concurrentHolder
	return q.membersWhere(func(m *member) bool { return m.retriable() && max(now, m.retryAt).Add(m.took) > end })
}

// An attempt retries a store that rejected the request up to maxRetries times immediately, and then up
// to pausedRetries times after a pause. The pauses outlast hedgeNew, for which a contender may wait
// before it releases its votes.
const (
	maxRetries    = 5
	pausedRetries = 4
)

// retryRejected retries the stores that rejected the request if the other stores cannot form a quorum,
// for example because some are down. Contenders that lack the arbiter's vote are releasing their
// votes at this point. It reports whether a response that may help is outstanding.
func (q *Quorum) retryRejected(now clock.Instant, votes Mask) bool {
	if !q.arbitrated() || !q.mayBeSplit() {
		return false
	}
	said, by := q.verdict()
	if said != verdictOurs {
		return said == verdictOpen && by >= 0 // the arbiter has yet to respond
	}
	due := q.timely() &^ q.unhealthy
	stalled := q.awaited()&^due != 0 // it waits for a store that may hang
	if q.cfg.Nested && !stalled {
		return false // the outer set decides which client retries
	}
	if q.outvoted() {
		q.skipImmediateRetries(now)
	}
	again := q.storesToRetry(now, by, stalled)
	if again == 0 || q.cfg.Rule.Met(votes|due) {
		return false
	}
	completes := q.requestRestOfQuorum(now, votes|again)
	if completes {
		q.sendRetries(now, again, stalled)
	}
	return completes
}

// mayBeSplit reports whether the rejections may come from attempts that will release their votes. If the
// rejecting stores form a quorum, the key may be held instead. Only a single attempt then retries, and only
// if that quorum needs a vote that is as new as its own.
func (q *Quorum) mayBeSplit() bool {
	if !q.outvoted() {
		return q.Contended() != 0
	}
	earlier := q.Contended() & q.membersWhere(func(m *member) bool { return !m.concurrent })
	return q.single && !q.cfg.Rule.Met(earlier)
}

// storesToRetry returns the rejecting stores that an attempt with the vote of the arbiter by may still retry.
//
// A vote that looks old may be a new one with a shorter TTL, whose owner also considers itself chosen.
// The attempt that passed over such a vote therefore gives up first. So does one that will be repeated,
// since its votes could keep a holder from repairing its own.
func (q *Quorum) storesToRetry(now clock.Instant, by int, stalled bool) Mask {
	outvoted := q.outvoted()
	persists := q.single && !q.doubtful(by)
	limit := uint8(maxRetries)
	if outvoted || stalled || persists {
		limit += pausedRetries
	}
	stores := q.membersWhere(func(m *member) bool { return m.retriable() && m.retries < limit })
	if !q.single {
		stores &^= q.membersWhere(func(m *member) bool { return m.oldHolder })
	}
	if outvoted {
		stores &^= q.pastSplitEnd(now)
	}
	passedOver := q.identity.Ranking.before(by)
	return stores &^ passedOver
}

// requestRestOfQuorum queries as many further stores as a quorum needs besides the expected votes and the
// awaited stores. If the healthy stores cannot complete a quorum, it queries none and returns false.
func (q *Quorum) requestRestOfQuorum(now clock.Instant, expected Mask) bool {
	hung := q.unhealthy &^ q.Contended() // a store that has just responded is only slow
	possible := expected | q.awaited()&^hung
	rest := q.membersWhere(func(m *member) bool { return m.vote == notRequested }) &^ q.unhealthy
	if !q.cfg.Rule.Met(possible | rest) {
		return false
	}
	for i := q.nextToRequest(); i >= 0 && !q.cfg.Rule.Met(possible); i = q.nextToRequest() {
		q.requestVote(now, i)
		possible = possible.With(i)
	}
	return true
}

// sendRetries retries those of the stores that are not pausing. The retries of a stalled attempt are not limited
// unless a quorum has rejected it. It has the arbiter's vote, so no other client can win in the meantime.
func (q *Quorum) sendRetries(now clock.Instant, stores Mask, stalled bool) {
	stores &^= q.membersWhere((*member).pausing)
	if stores == 0 {
		return
	}
	outvoted := q.outvoted()
	if !outvoted { // give all votes the same token now, to avoid a separate confirmation round
		q.targetToken = max(q.targetToken, q.rejectedCounter+1)
		q.confirm(now, q.membersWhere(func(m *member) bool { return m.vote == granted && m.token < q.targetToken }))
	}
	for i := range q.members {
		if !stores.Has(i) {
			continue
		}
		m := &q.members[i]
		m.retries++
		if stalled && !outvoted {
			m.retries = min(m.retries, maxRetries)
		}
		q.requestVote(now, i)
	}
}

// skipImmediateRetries makes every further retry wait for a pause.
func (q *Quorum) skipImmediateRetries(now clock.Instant) {
	for i := range q.members {
		if m := &q.members[i]; m.retriable() && !m.needsPause() {
			m.retries = maxRetries
			q.pauseRetry(now, m)
		}
	}
}

// pauseRetry postpones the next retry of a store that has rejected the immediate ones.
func (q *Quorum) pauseRetry(now clock.Instant, m *member) {
	if q.phase == PhaseAcquiring && m.needsPause() {
		m.pauseOver = false
		m.retryAt = now.Add(min(hedgeMin<<(m.retries-maxRetries), q.cfg.CallLimit/4))
	}
}
