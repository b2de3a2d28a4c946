package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file decides when a queued waiter (lease_queue.go) polls each store. A poll refreshes the waiter's entry, and reveals
// a turn whose notification was lost. It is due when the turn should have come. For example, a waiter is third in the
// queue, the holder has 300 ms left and a turn lasts 100 ms. It polls after 500 ms, when the holder and both waiters ahead
// would be gone even if they had crashed. A store that cannot notify is polled more often; see queuePace.

const (
	aheadCheck         = time.Second          // interval at which a waiter checks that those ahead of it are alive
	pauseMin           = 2 * time.Millisecond // between two polls of a silent store
	loneTurnRoundTrips = 2                    // round trips without a quorum of turns after which a notification is presumed lost
	rankMax            = 1 << 20              // pauses are multiples of the rank, and must not overflow
)

// pollState is the schedule of a waiter's polls.
type pollState struct {
	places     []queuePlace  // one for each store
	roundTrip  time.Duration // smoothed
	slowest    time.Duration // the longest round trip to any store
	loneTurn   loneTurn
	loneTurnAt clock.Instant // when its next step is due, unless it is loneTurnNone
}

// queuePlace is the lease's position in one store's queue.
type queuePlace struct {
	pollAt     clock.Instant // time of the next poll; Never during a turn or a request
	rank       int           // number of waiters ahead, as of the last response
	counter    int64         // the key's counter, as of the last rejection that showed no holder
	emptyPolls uint8         // consecutive requests for which the store kept no entry
	pace       queuePace
}

// loneTurn is the progress of a waiter that has the turn in too few stores for a quorum; see pollQueues.
type loneTurn uint8

const (
	loneTurnNone    loneTurn = iota
	loneTurnNew              // the other stores' notifications may be on their way
	loneTurnLasting          // the other stores have been polled
)

// pollQueues sends the polls that are due, and joins the queues that the lease now needs.
func (l *Lease) pollQueues(now clock.Instant) {
	w, ready := &l.queue.polls, l.queue.ready
	halfTurn := max(l.claim()/2, time.Millisecond)
	due := MaskOf(w.places, func(p queuePlace) bool { return now >= p.pollAt })
	switch {
	case ready == 0:
		w.loneTurn = loneTurnNone
	case w.loneTurn == loneTurnNone:
		// Wait at least hedgeMin: a turn that comes during a poll would have to wait for its
		// response. If a notification was lost, there is time until that turn ends.
		w.loneTurn, w.loneTurnAt = loneTurnNew, now.Add(min(max(loneTurnRoundTrips*w.roundTrip, hedgeMin), halfTurn))
	case now < w.loneTurnAt:
	case w.loneTurn == loneTurnNew: // poll the other stores once, in case a notification was lost
		due |= Full(len(w.places)) &^ ready
		w.loneTurn, w.loneTurnAt = loneTurnLasting, now.Add(halfTurn)
	default: // poll the stores that gave a turn, which keeps it from ending
		due |= ready
		w.loneTurnAt = now.Add(halfTurn)
	}

	// A long wait extends to the spare stores. Otherwise the lease would not know whether they
	// work, and could mistake an outage for contention.
	long := due != 0 && now >= l.q.start.Add(aheadCheck)
	for i := range w.places {
		m := &l.q.members[i]
		joins := m.lastAttempt == 0 && (long || !l.q.skipsQueue(i))
		// A store has no poll scheduled if it granted its vote, and the lease was then parked without a ticket.
		scheduled := w.places[i].pollAt != Never || ready.Has(i) || m.busy()
		forgotten := !scheduled && m.lastAttempt != 0 && m.lastAttempt < l.q.attempt
		// During an outage the ticket keeps changing (see settleQueue), and the order does not matter yet.
		needsTicket := l.q.entry.outdated.Has(i) && l.lastFailure != FailureNoQuorum
		if due.Has(i) || joins || forgotten || needsTicket {
			w.places[i].pollAt = Never
			l.q.PollQueue(now, i)
		}
	}
}

// pollIn schedules the next request to store i, early enough to keep the queue entry alive.
func (l *Lease) pollIn(now clock.Instant, i int, d time.Duration) {
	most := max(l.q.entry.keep, time.Millisecond) / 2
	if !l.watched.Has(i) {
		most = min(most, l.cfg.BackoffMax) // no watch would notify us
	}
	l.queue.polls.places[i].pollAt = now.Add(max(min(d, most), time.Millisecond))
}

// pollBehindOthers schedules the poll that follows a rejection by store i, for when our turn should have come.
func (l *Lease) pollBehindOthers(now clock.Instant, i int, c call, a Response) {
	p := &l.queue.polls.places[i]
	a.Rank = min(max(a.Rank, 0), rankMax)
	longestPause := l.paceQueue(now, p, a)
	p.rank = a.Rank
	ahead, left := a.Rank, a.Left
	if c.role == roleLinger {
		ahead = 0 // as after WakeNext, only the current turn or vote has to end
	}
	if left == 0 { // the store does not know how long the holder has left
		left = l.claim()
	}
	// The holder may release early, and the waiters ahead may all have crashed.
	l.pollIn(now, i, min(min(left, aheadCheck)+time.Duration(ahead)*l.claim()+l.roundTrip()/2, longestPause))
	l.lookForHolder(now, p, a)
}

// onVoteEnded schedules a poll after a vote has ended in store i. By the time of the poll, the
// turns of all waiters ahead have expired, so our notification must have been lost.
func (l *Lease) onVoteEnded(now clock.Instant, i int) {
	p := &l.queue.polls.places[i]
	if p.pollAt == Never { // it is our turn, or a request is in flight
		return
	}
	at := p.pollAt
	l.pollIn(now, i, time.Duration(p.rank+1)*l.claim()+l.roundTrip()/2)
	p.pollAt = min(p.pollAt, at)
}

// backOff returns the delay before the next request to a store that keeps no entry for us. The first delay is
// zero. A store that does so repeatedly rejects requests without queuing them, so later delays grow exponentially.
func (p *queuePlace) backOff() (d time.Duration) {
	if p.emptyPolls > 0 {
		d = min(retryMin<<(p.emptyPolls-1), retryMax)
	}
	p.emptyPolls = min(p.emptyPolls+1, 10)
	return d
}

// noteResponse cancels the poll of store i, which the response has made unnecessary, and measures the round trip.
func (w *pollState) noteResponse(now clock.Instant, i int, c call, a Response) {
	w.places[i].pollAt = Never
	if c.role == roleLinger || a.Outcome.failed() {
		return
	}
	took := now.Sub(c.sent)
	if w.roundTrip == 0 {
		w.roundTrip = took
	}
	w.roundTrip += (took - w.roundTrip) / 8
	w.slowest = max(w.slowest, took)
}

// roundTrip returns the smoothed round trip, 0 if it is unknown.
func (l *Lease) roundTrip() time.Duration {
	if l.queue == nil {
		return 0
	}
	return l.queue.polls.roundTrip
}

// queuePace measures how fast the queue of a store advances that cannot notify, as PostgreSQL cannot through a pooler; see
// [Response.Silent]. Suppose that a lock is held for 20 ms at a time. A waiter that polled at the usual interval of a
// second would miss its turns, which last 100 ms, and one that polled every 10 ms would flood the store whenever a hold
// lasts an hour.
//
// The pause between polls is therefore half of the expected wait. A handover is then late by a fraction of a hold, and a
// long wait costs few more requests than with notifications. Such a pause can outlast a turn, so a waiter that has been
// overtaken polls at least once in each turn. A longer turn would instead delay all other clients if the waiter crashed.
type queuePace struct {
	state   paceState
	counter int64         // the key's counter in the last response
	movedAt clock.Instant // when the queue was last seen to advance
	step    time.Duration // how long it then had taken for each waiter
}

// paceState only advances, for as long as the store is silent.
type paceState uint8

const (
	paceUnknown   paceState = iota
	paceMeasured            // there has been a response to compare the next one with
	paceOvertaken           // a turn of the waiter may have gone to another client
)

// paceQueue records a rejection at the place p, which still has its previous rank. It returns the longest
// pause before the next poll.
func (l *Lease) paceQueue(now clock.Instant, p *queuePlace, a Response) time.Duration {
	pace := &p.pace
	reader := l.cfg.Request.Mode == Shared
	arrivedInTurn := pace.state == paceUnknown && a.Left <= l.claim() // all waiters ahead may be readers that are about to enter
	grants := max(a.Token-pace.counter, int64(p.rank-a.Rank))
	switch {
	case !a.Silent:
		*pace = queuePace{}
		return KeepMax
	case pace.state == paceUnknown:
		pace.state, pace.movedAt = paceMeasured, now
		// Estimate how long the key has been held. That is too high if the holder has a slightly shorter TTL.
		if ttl := l.cfg.Request.TTL; a.Left >= ttl-ttl/3 && a.Left <= ttl {
			pace.movedAt = now.Add(-min(ttl-a.Left, 2*l.claim())) // the first pause ends within a turn
		}
	case grants > 0:
		pace.movedAt, pace.step = now, now.Sub(pace.movedAt)/time.Duration(grants)
		if grants > int64(p.rank) || reader {
			pace.state = paceOvertaken
		}
	}
	pace.counter = a.Token

	hold := max(now.Sub(pace.movedAt), pace.step/2)
	pause := min(max(hold/2, l.roundTrip(), pauseMin), KeepMax)
	// Readers share turns and tokens, so the rank does not predict their turn, and the counter does not show their grants.
	readersHold := a.Readers > 0
	sharesNextTurn := reader && hold < 2*aheadCheck // a longer hold is not worth so many polls
	switch mayBeNext := a.Rank == 0 || reader; {
	case sharesNextTurn, mayBeNext && (pace.state == paceOvertaken || readersHold):
		return min(pause, l.claim()*3/4)
	case mayBeNext || readersHold || arrivedInTurn:
		return pause
	}
	return pause * time.Duration(a.Rank+1)
}
