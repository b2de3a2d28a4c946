package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file lets clients that lock a key in a loop keep it for several holds, if a store cannot notify them.
// Each handover then takes polls and leaves the lock unused, so strict alternation would be slow.
//
// A lease whose client has just held the key postpones joining the queues. Until then it reserves no turn,
// and retries as if the stores had no queues. It joins with the ticket of its first rejection, so it cannot
// starve. All other leases join at once, and a postponed lease cannot overtake them.

const (
	postponeHolds = 8 // the holds that share the cost of a handover
	postponeMin   = 250 * time.Millisecond
	postponeMax   = 10 * time.Second
	postponeShare = 4 // a limited wait is at least this many times as long as its postponement
)

// postponement is the state of a lease that is yet to join the queues.
type postponement struct {
	since     clock.Instant
	position  QueuePosition // from the first rejection
	counter   int64         // from the same rejection
	overtaken bool          // the counter has since advanced by postponeHolds
}

// PostponeIfLooping postpones a lease that has not started, if its client released the key only recently
// compared with the hold that was passed to [Lease.FollowHold].
func (l *Lease) PostponeIfLooping(now, released clock.Instant) {
	looping := now.Sub(released) < l.ownHold/5*4
	hasPosition := l.q.entry.ticket > 0
	if looping && l.cfg.Queues && !hasPosition {
		l.postponement.since, l.q.entry.postponed = now, true
	}
}

// Postponed reports whether the lease is being acquired, and has yet to join the queues.
func (l *Lease) Postponed() bool { return l.acquireState != nil && l.q.entry.postponed }

// joinAt returns when a postponed lease joins the queues.
func (l *Lease) joinAt() clock.Instant {
	p := &l.postponement
	delay := postponeMin
	if !p.overtaken {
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
	p := &l.postponement
	if p.position.ticket == 0 {
		p.position, p.counter = QueuePosition{a.Ticket, a.Ticket - ticketTime(c.sent)}, a.Token
	}
	p.overtaken = p.overtaken || a.Token-p.counter >= postponeHolds
}

// joinIfDue ends the postponement in time. It must not be called during an attempt.
func (l *Lease) joinIfDue(now clock.Instant) {
	if l.Postponed() && now >= l.joinAt() {
		l.q.entry.postponed = false
		l.SetQueuePosition(l.postponement.position)
	}
}

// postponedPause returns the pause after a rejected attempt. The first one allows for another client's
// turn and a brief hold. Later ones grow quickly, because that client is then probably in a loop too.
func (l *Lease) postponedPause(now clock.Instant) time.Duration {
	pause := max(2*min(l.ownHold, claimMin), 3*now.Sub(l.postponement.since), l.cfg.BackoffMin)
	if l.cfg.Request.Mode == Shared {
		pause = max(pause, claimMin) // otherwise one of many readers would get in after each of a writer's holds
	}
	pause = min(pause, l.cfg.BackoffMax)
	jitter := time.Duration(l.random() % uint64(pause/4+1))
	return max(min(pause-jitter, l.joinAt().Sub(now)), 0)
}
