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
// a hold, and a long wait costs few more requests than with notifications. Such a pause can outlast a
// turn, so a waiter polls more often each time that it is overtaken. A longer turn would instead delay
// all other clients if the waiter crashed.

const (
	pauseMin    = 2 * time.Millisecond // between two polls of a silent store
	ageTrust    = 4                    // the factor by which holderAge may exceed the hold that the waiter has observed
	missHalving = 2                    // how many times each missed turn halves the pause of the first waiter
)

// queuePace measures how fast the queue of a silent store advances.
type queuePace struct {
	known   bool
	missed  uint32        // turns that went to another client
	counter int64         // the key's counter in the last response
	movedAt clock.Instant // when the queue was last seen to advance
	step    time.Duration // how long it then had taken for each waiter
}

// advance records that the key has been granted a number of times since the waiter had the given rank.
func (p *queuePace) advance(now clock.Instant, grants int64, rank int) {
	p.movedAt, p.step = now, now.Sub(p.movedAt)/time.Duration(grants)
	if grants > int64(rank) {
		p.missed++
	}
}

// paceQueue records a rejection at the place p, which still has its previous rank. It returns the longest
// pause before the next poll.
func (l *Lease) paceQueue(now clock.Instant, p *queuePlace, a Response) time.Duration {
	pace := &p.pace
	if !a.Silent {
		*pace = queuePace{}
		return KeepMax
	}
	perWaiter := max(l.observeHold(now, p, a)/2, l.roundTrip(), pauseMin)
	pause := min(perWaiter, KeepMax) * time.Duration(1+a.Rank)
	// Adjacent readers get their turn together, so a reader's rank matters only once it has seen others take turns.
	mayShareTurn := l.cfg.Request.Mode == Shared && (pace.step == 0 || pace.missed > 0)
	if a.Rank > 0 && !mayShareTurn {
		return pause
	}
	withinTurn := l.claim() * 3 / 4
	return min(pause, max(perWaiter>>(missHalving*pace.missed), withinTurn))
}

// observeHold updates the pace of p, and returns the expected duration of a hold.
func (l *Lease) observeHold(now clock.Instant, p *queuePlace, a Response) (hold time.Duration) {
	pace := &p.pace
	switch {
	case pace.known:
		if grants := max(a.Token-pace.counter, int64(p.rank-a.Rank)); grants > 0 {
			pace.advance(now, grants, p.rank)
		}
		observed := max(now.Sub(pace.movedAt), pace.step/2)
		hold = max(observed, min(l.holderAge(a), ageTrust*observed))
	case a.Rank > 0 && l.ownHold > 0:
		hold, pace.movedAt = l.ownHold, now
	default:
		hold = min(l.holderAge(a), 2*l.claim()) // the first pause ends within a turn
		pace.movedAt = now.Add(-hold)
	}
	pace.known, pace.counter = true, a.Token
	return hold
}

// testEntry notices a missed turn in the silent store i if readers are involved. They share turns and may
// share tokens, so neither the rank nor the counter shows it. Each poll then tests whether the store has
// dropped the waiter's entry.
func (l *Lease) testEntry(now clock.Instant, i int, status placeStatus, a Response) {
	entry, p := &l.q.entry, &l.queue.places[i]
	if entry.tested.Has(i) && status == placeMissing {
		p.pace.advance(now, 1, 0)
		p.pace.counter, p.rank = a.Token, 0 // paceQueue must not count the same grants again
	}
	entry.tested = entry.tested.Without(i)
	involvesReaders := l.cfg.Request.Mode == Shared || (a.Rank == 0 && a.Readers > 0)
	if a.Silent && status == placeBehind && involvesReaders {
		entry.tested = entry.tested.With(i)
	}
}

// FollowHold tells a lease that has not started how long its client has just held the key. The waiters
// ahead poll at a pace that suits that hold, and would lose their turns to a lease that polled faster.
func (l *Lease) FollowHold(d time.Duration) { l.ownHold = d }

// holderAge estimates how long the key has been held, or returns 0. The estimate is too high if the
// holder has a slightly shorter TTL.
func (l *Lease) holderAge(a Response) time.Duration {
	ttl := l.cfg.Request.TTL
	if a.Left < ttl-ttl/3 || a.Left > ttl {
		return 0
	}
	return ttl - a.Left
}
