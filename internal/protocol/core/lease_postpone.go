package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file lets a client that locks a key in a loop acquire it several times in a row, if the stores cannot notify
// waiters. Suppose that two such clients hold it for 10 ms each. If they alternated strictly, every hold would need a
// handover, which takes polls and leaves the lock unused. Instead, each keeps the lock for about 250 ms of holds.
//
// A lease whose client has just held the key postpones joining the queues. Until then it reserves no turn,
// and retries as if the stores had no queues. It joins with the ticket of its first rejection, so it cannot
// starve. It never overtakes a waiter that is in the queues.

const (
	postponeHolds = 8 // the holds that share the cost of a handover
	postponeMin   = 250 * time.Millisecond
	postponeMax   = 10 * time.Second
	postponeShare = 4 // a limited wait is at least this many times as long as its postponement
)

// postponement is the state of a lease that is yet to join the queues.
type postponement struct {
	since    clock.Instant
	position QueuePosition // from the first rejection
	counter  int64         // from the same rejection
	grants   int64         // how far the counter has advanced since then
	readers  bool          // readers, whose grants share a token, held the key at the latest rejection
	ended    bool          // see EndPostponement
}

// PostponeIfLooping postpones a lease that has not started, if its client released the key only recently
// compared with the hold that was passed to [Lease.FollowHold]. silent has the stores that cannot notify it.
func (l *Lease) PostponeIfLooping(now, released clock.Instant, silent Mask) {
	looping := now.Sub(released) < l.ownHold/5*4
	hasPosition := l.q.entry.ticket > 0
	mustPoll := l.cfg.Queues && l.cfg.Rule.Met(silent)
	if looping && mustPoll && !hasPosition {
		l.postponement, l.q.entry.postponed = &postponement{since: now}, true
	}
}

// Postponed reports whether the lease is being acquired, and has yet to join the queues.
func (l *Lease) Postponed() bool { return l.acquireState != nil && l.q.entry.postponed }

// joinAt returns when a postponed lease joins the queues.
func (l *Lease) joinAt() clock.Instant {
	p := l.postponement
	if p.ended {
		return p.since
	}
	delay := postponeMin
	if p.grants < postponeHolds {
		delay = min(max(postponeHolds*l.ownHold, postponeMin), postponeMax)
	}
	if end := min(l.waitUntil, l.cancelAt); end != Never {
		delay = min(delay, end.Sub(p.since)/postponeShare)
	}
	return p.since.Add(delay)
}

// onPostponedResponse records the rejection of a postponed lease.
func (l *Lease) onPostponedResponse(c call, a Response) {
	if !l.Postponed() || a.Outcome != Contended || a.Ticket == 0 {
		return
	}
	p := l.postponement
	if p.position.ticket == 0 {
		p.position, p.counter = QueuePosition{a.Ticket, a.Ticket - ticketTime(c.sent)}, a.Token
	}
	p.grants, p.readers = max(p.grants, a.Token-p.counter), a.Readers > 0
}

// EndPostponement makes a postponed lease join the queues immediately, or after its current attempt.
func (l *Lease) EndPostponement(now clock.Instant) {
	if !l.Postponed() {
		return
	}
	l.postponement.ended = true
	if l.stage == StageWaiting {
		l.retrySoon(now)
	}
}

// preparePostponedAttempt runs before each attempt, and ends the postponement once joinAt has passed.
func (l *Lease) preparePostponedAttempt(now clock.Instant) {
	if !l.Postponed() {
		return
	}
	l.q.entry.polling = l.q.Contended() != 0
	if now >= l.joinAt() {
		l.q.entry.postponed = false
		l.SetQueuePosition(l.postponement.position)
	}
}

// postponedPause returns the pause after a rejected attempt. The first one allows for another client's
// turn and a brief hold. Later ones grow faster if the other clients seem to be in a loop too.
func (l *Lease) postponedPause(now clock.Instant) time.Duration {
	p := l.postponement
	pause := now.Sub(p.since)
	switch {
	case p.grants > 1:
		pause *= 3
	case !p.readers:
		pause /= 2
	}
	pause = max(pause, 2*min(l.ownHold, claimMin), l.cfg.BackoffMin)
	if l.cfg.Request.Mode == Shared {
		pause = max(pause, claimMin) // otherwise one of many readers would interrupt a writer's loop after each hold
	}
	pause = min(pause, l.cfg.BackoffMax)
	jitter := time.Duration(l.random() % uint64(pause/4+1))
	return max(min(pause-jitter, l.joinAt().Sub(now)), 0)
}
