package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file times the polls of a waiter that a store cannot notify, as PostgreSQL cannot through a pooler; see
// [Response.Silent]. Suppose that a lock is held for 20 ms at a time. A waiter that polled at the usual interval of a
// second would miss its turns, which last 100 ms, and one that polled every 10 ms would flood the store whenever a hold
// lasts an hour.
//
// The waiter stays in the queue once it has joined (see lease_postpone.go). Outside it, the waiter would be rejected
// for as long as others are queued, and a writer would never stop the arrival of readers.
//
// The pause between polls is a fraction of the expected wait. A handover is then late by a fraction of
// a hold, and a long wait costs few more requests than with notifications. Such a pause can outlast a
// turn, so a waiter polls more often each time that it is overtaken. A longer turn would instead delay
// all other clients if the waiter crashed.

const (
	pauseMin    = 2 * time.Millisecond // between two polls of a silent store
	ageTrust    = 4                    // the factor by which holderAge may exceed the hold that the waiter has observed
	missHalving = 2                    // how many times each missed turn halves the pause of the first waiter
	paceSample  = 3                    // the grants that a writer observes before it predicts its turn from them
)

// queuePace measures how fast the queue of a silent store advances.
type queuePace struct {
	known   bool
	readers bool          // the waiter is a reader, or has seen readers hold the key
	missed  uint32        // turns that went to another client
	counter int64         // the key's counter in the last response
	movedAt clock.Instant // when the queue was last seen to advance
	step    time.Duration // how long it then had taken for each waiter
	grants  int64         // in all observed advances
	took    time.Duration // the total duration of those advances
}

// advance records that the key has been granted a number of times since the waiter had the given rank.
func (p *queuePace) advance(now clock.Instant, grants int64, rank int) {
	took := now.Sub(p.movedAt)
	p.movedAt, p.step = now, took/time.Duration(grants)
	p.grants, p.took = p.grants+grants, p.took+took
	if grants > int64(rank) {
		p.missed++
	}
}

// perWriter returns the pause for each writer ahead. It is much shorter while the key is not held. The steps
// may then consist of waiting for late polls, and a longer pause would make the next polls later still.
func (p *queuePace) perWriter(held bool) time.Duration {
	step := min(p.step, p.took/time.Duration(p.grants))
	if held {
		return step * 2 / 3
	}
	return step / 4
}

// paceQueue records a rejection at the place p, which still has its previous rank. It returns the longest
// pause before the next poll.
func (l *Lease) paceQueue(now clock.Instant, p *queuePlace, a Response) time.Duration {
	pace := &p.pace
	if !a.Silent {
		*pace = queuePace{}
		return KeepMax
	}
	pace.readers = pace.readers || l.cfg.Request.Mode == Shared || a.Readers > 0
	held := a.Left > l.claim()
	mayFollowReaders := pace.readers || (!pace.known && !held)
	shortest := max(l.roundTrip(), pauseMin)
	asFirst := max(l.observeHold(now, p, a)/2, shortest)
	perWaiter := asFirst
	if predictable := pace.grants >= paceSample && !pace.readers; predictable {
		perWaiter = max(pace.perWriter(held), shortest)
	}
	pause := asFirst + min(perWaiter, KeepMax)*time.Duration(a.Rank)
	if mayFollowReaders { // the rank counts each reader, although all of them may share one turn
		waited := pace.took + now.Sub(pace.movedAt)
		pause = min(pause, max(2*asFirst, waited/2))
	}
	// Adjacent readers get their turn together, so a reader's rank matters only once it has seen others take turns.
	mayShareTurn := l.cfg.Request.Mode == Shared && (pace.step == 0 || pace.missed > 0)
	if a.Rank > 0 && !mayShareTurn {
		return pause
	}
	withinTurn := l.claim() * 3 / 4
	return min(pause, max(asFirst>>(missHalving*pace.missed), withinTurn))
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

// pollRequestsVote reports whether a poll is due that should also request the vote, which saves a request
// if the turn has come. With several stores, that could take some votes while the lock is held elsewhere.
func (l *Lease) pollRequestsVote(now clock.Instant) bool {
	p, m := &l.queue.places[0], &l.q.members[0]
	onlyStoreIsSilent := len(l.q.members) == 1 && p.pace.known
	waitsInQueue := m.queued && !m.busy && l.lastFailure == FailureHeld
	return onlyStoreIsSilent && waitsInQueue && now >= p.pollAt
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
