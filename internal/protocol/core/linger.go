package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file saves a round trip when a lock passes to the next waiter. Normally, a store notifies the waiter that it is
// its turn, and the waiter then requests the vote. A waiter that is next in the queue can instead send its request early,
// and the store lets it linger until the turn comes. For example, B's request waits in the store for 10 ms, A's release
// arrives, and the store responds to both. If the turn does not come within lingerMax, the request is rejected and B
// keeps its place. "Handover" in the package comment explains why this is safe.

// lingerMax bounds how long a lingering request can delay a cancellation.
const lingerMax = 50 * time.Millisecond

// lingerState is what a queued waiter knows about its chance to linger.
type lingerState struct {
	nextUp       Mask // stores where the next turn is ours; the lease lingers once they are a quorum
	watchChanged Mask // a watch began or ended during the lingering attempt
	tried        bool // an attempt has lingered
}

// lingerLimit returns how long a store may delay a request with the given timeout. Half a turn is at most
// an eighth of the TTL, which bounds the validity that the lease loses.
func (q *Quorum) lingerLimit(timeout time.Duration) time.Duration {
	return min(q.entry.claim/2, timeout/4, lingerMax)
}

// ExpectCancel announces when the caller will cancel the acquisition. No request lingers beyond that
// time, because the release must follow its response (I2).
func (l *Lease) ExpectCancel(at clock.Instant) { l.cancelAt = at }

// mayLinger reports whether the lease may request votes before its turn.
func (l *Lease) mayLinger(now clock.Instant) bool {
	shortensMinHold := l.cfg.MinHold > 0 // which counts from the start of the attempt
	waitEndsSoon := now.Add(l.claim()) >= min(l.waitUntil, l.cancelAt)
	mayTimeOut := l.queue.polls.slowest > min(l.cfg.CallLimit, l.cfg.Request.TTL)/2
	if shortensMinHold || waitEndsSoon || mayTimeOut {
		return false
	}
	return l.cfg.Lingers && l.lastFailure == FailureHeld
}

// noteIfNext handles a rejection by store i that may show that the next turn is ours, although no WakeNext will say so.
func (l *Lease) noteIfNext(now clock.Instant, i int, c call, a Response) {
	switch g := &l.queue.linger; {
	case !c.wait.Queued() || a.Rank > 0:
		// We are not first. Only a request for an entry gets a rank.
	case g.tried:
		// A long hold must cause no further requests.
	case a.Left > 0 && a.Left <= l.q.lingerLimit(l.cfg.CallLimit):
		// A vote that is about to expire is left to the next poll, because an expiry does not end a store's delay.
	case len(l.q.members) > 1 && l.q.concurrentHolder(now, a):
		// A vote as new as our attempt may be about to be yielded while the lock is held elsewhere; see lingersInQuorum.
	default:
		g.nextUp = g.nextUp.With(i)
	}
}

// onWakeWhileLingering handles a notification other than a turn. Only a lingering attempt is affected.
func (l *Lease) onWakeWhileLingering(now clock.Instant, i int, k Wake) {
	switch g := &l.queue.linger; {
	case !l.q.lingers():
	case k.Kind == WakeNext:
		l.q.RequestOne(now, i) // so that the stores' counters stay equal
	default:
		g.watchChanged = g.watchChanged.With(i)
	}
}

// pollAfterLingering polls the stores whose rejection of a failed attempt may predate a change of their watch.
func (l *Lease) pollAfterLingering(now clock.Instant) {
	for i := range l.queue.linger.watchChanged.All() {
		if l.q.members[i].vote == rejected {
			l.queue.polls.places[i].pollAt = now
		}
	}
	l.queue.linger.watchChanged = 0
}

// lingersInQuorum reports whether a lingering attempt can succeed without further stores. It then leaves its
// turns in other stores unused. The lock may still be held, and a vote there would delay the holder's repair.
func (q *Quorum) lingersInQuorum() bool { return q.lingers() && q.cfg.Rule.Met(q.Votes()|q.timely()) }

// useSpareTurns adds the stores that have given a turn to a lingering attempt, once another store is late.
func (l *Lease) useSpareTurns(now clock.Instant) {
	if !l.q.lingers() || l.q.lingersInQuorum() {
		return
	}
	for i := range l.queue.ready.All() {
		l.q.RequestOne(now, i)
	}
}

// lingeredInVain reports whether a store has rejected a lingering attempt, and the timely stores cannot make
// up for it. The attempt must not keep its votes only to wait for a store that may hang.
func (q *Quorum) lingeredInVain(votes Mask) bool {
	return q.lingers() && q.Contended() != 0 && !q.cfg.Rule.Met(votes|q.timely())
}

// failedWhileLingering reports whether a call may have failed only because of its delay. That is no evidence of
// an outage, so the next poll decides.
func (c call) failedWhileLingering(a Response) bool {
	return c.role == roleLinger && a.Outcome == Unknown
}

// lingering reports whether a request is waiting in the store, and its response is not late yet.
func (m *member) lingering() bool { return m.responseDue() && m.call.role == roleLinger && !m.slow }
