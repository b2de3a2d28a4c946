package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file times the polls of a waiter that a store cannot notify; see [Response.Silent]. The waiter
// stays in the queue. Outside it, the waiter would be rejected for as long as others are queued, and a
// writer would never stop the arrival of readers.
//
// The pause between polls is a fraction of the expected wait. A handover is then late by a fraction of
// a hold, and a long wait costs few more requests than with notifications.

const (
	pauseMin = 2 * time.Millisecond // between two polls of a silent store
	ageTrust = 4                    // the factor by which holderAge may exceed the hold that the waiter has observed

	// The first waiter of an advancing queue polls every busyPause, or busyPolls times in a longer hold.
	busyPause, busyPolls = 250 * time.Millisecond, 24
)

// queuePace measures how fast the queue of a silent store advances.
type queuePace struct {
	known   bool
	counter int64         // the key's counter in the last response
	movedAt clock.Instant // when the queue was last seen to advance
	step    time.Duration // how long it then had taken for each waiter
	claim   time.Duration // a turn that outlasts the next pause; 0 unless the waiter is first
}

// paceQueue records a rejection at the place p, which still has its previous rank. It returns the longest
// pause before the next poll.
func (l *Lease) paceQueue(now clock.Instant, p *queuePlace, a Response) time.Duration {
	pace := &p.pace
	if !a.Silent {
		*pace = queuePace{}
		return KeepMax
	}
	hold := l.holderAge(a)
	if pace.known {
		if steps := max(a.Token-pace.counter, int64(p.rank-a.Rank)); steps > 0 {
			pace.movedAt, pace.step = now, now.Sub(pace.movedAt)/time.Duration(steps)
		}
		observed := min(max(now.Sub(pace.movedAt), pace.step/2), KeepMax)
		hold = max(observed, min(hold, ageTrust*observed))
	} else {
		hold = min(hold, 2*l.claim()) // the first pause ends within a turn
		pace.movedAt = now.Add(-hold)
	}
	pace.known, pace.counter, pace.claim = true, a.Token, 0
	pause := max(hold/2, l.roundTrip(), pauseMin) * time.Duration(1+a.Rank)
	if a.Rank == 0 {
		if pace.step > 0 { // the key is in demand, and stays unused from its release until the next poll
			pause = min(pause, max(busyPause, hold/busyPolls, l.roundTrip()))
		}
		// With a shorter turn, the waiters behind could overtake this one at every release.
		pace.claim = min(min(2*pause, aheadCheck)+l.claim()/2, l.cfg.Request.TTL)
	}
	return pause
}

// holderAge estimates how long the key has been held, or returns 0. The estimate is too high if the
// holder has a slightly shorter TTL.
func (l *Lease) holderAge(a Response) time.Duration {
	ttl := l.cfg.Request.TTL
	if a.Left < ttl-ttl/3 || a.Left > ttl {
		return 0
	}
	return ttl - a.Left
}

// pacedClaim returns the duration of a turn that the lease will notice in every silent store, or 0.
func (l *Lease) pacedClaim() (claim time.Duration) {
	if l.queue != nil {
		for i := range l.queue.places {
			claim = max(claim, l.queue.places[i].pace.claim)
		}
	}
	return claim
}
