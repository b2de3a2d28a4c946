package semaphore

import (
	"cmp"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// This file decides which waiter gets a slot. It does not affect safety, because every caller
// receives an ordinary lock on its slot and a verified count lock of its own.
//
// Waiters queue for an ordinary lock, the turnstile. Only its holder joins the queues of the slots, so
// every release wakes the first waiter. If it loses the turnstile, it stays in those queues.
// Where the turnstile would leave slots empty, waiters bypass it; see UntilOrdered.

const (
	// The turnstile admits one caller at a time, at most every turnRoundTrips. Passing it also delays
	// each caller by entryRoundTrips.
	turnRoundTrips, entryRoundTrips = 3, 4

	slotWait = time.Second // without the turnstile, the longest wait for one slot before all are tried again

	never = time.Duration(math.MaxInt64)
)

// Waiter is what a call knows when it chooses how to wait.
type Waiter struct {
	Slots     int
	Ahead     int           // the number of older count locks when the call took its own
	Active    time.Duration // the time since then
	RoundTrip time.Duration // of the count lock's acquisition
	Hold      time.Duration // the mean hold of the call's Slots value, or 0 if it is unknown
	LineHold  time.Duration // the same for other calls of its Locker
	Congested bool          // this client's writes to the count lock have recently conflicted with those of others
	Nested    bool          // the caller already holds a slot

	StoresKeepOrder     bool // they notify a waiter, and free the turnstile of a crashed one soon
	MissesNotifications bool // some store cannot notify the waiter, which should poll the turnstile more often
	CommitsToDisk       bool // some store is an SQL database
}

// MustQueue reports whether taking a free slot could overtake a waiter. The n oldest holders of the
// count lock are those that have a slot or are next. A call that has no time to queue may still try.
// waitLeft is negative if the wait is unlimited.
func (w Waiter) MustQueue(waitLeft time.Duration) bool {
	hurried := waitLeft >= 0 && waitLeft <= entryRoundTrips*w.RoundTrip
	return w.Ahead >= w.Slots && !hurried && w.UsesTurnstile() && w.IsOrdered()
}

// IsOrdered reports whether the call waits for all slots at once.
func (w Waiter) IsOrdered() bool { return w.UntilOrdered() <= 0 }

// UntilOrdered returns how much longer the call stays out of the turnstile, because the slots may become
// free faster than it admits callers. It expects other holders to be like those of this process.
//
// A call that waits far longer than short holds explain has been wrong, or overtaken too often. That limit
// grows with the waiters ahead, and leaves out the time for which the call was parked. Otherwise a whole
// backlog would go to the turnstile, which would sustain it.
//
// A congested count lock cannot admit callers much faster than the turnstile, and those that try make the
// releases of others time out. Only the call's own short holds then keep it out, and not for long.
func (w Waiter) UntilOrdered() time.Duration {
	hold, turnstileDelay := cmp.Or(w.Hold, w.LineHold), time.Duration(w.Ahead-w.Slots)*w.turnTime()
	if w.Congested {
		hold, turnstileDelay = w.Hold, 0
	}
	switch {
	case !w.StoresKeepOrder:
		return never
	case !w.UsesTurnstile(), w.wouldMissTurns():
		return 0
	case hold == 0: // the holds are unknown, and the waiters ahead would take this long in any case
		return turnstileDelay - w.Active
	case w.turnstileKeepsUp(hold):
		return 0
	}
	return slotWait + 4*(hold+turnstileDelay) - w.Active
}

// LastTry returns how long before the end of its wait a call that queues for the turnstile tries one random
// slot, or 0 if it does not. Congestion sends calls to the turnstile although their holds are short, so their
// waits would expire while most slots are free. The try adds no write to the count lock.
//
// A single slot is a sample: the try rarely succeeds if free slots are scarce, so it leaves those to the queue.
// Unlike Active, waited includes the time for which the call was parked.
func (w Waiter) LastTry(waited, waitLeft time.Duration) time.Duration {
	hold := cmp.Or(w.Hold, w.LineHold)
	mostSlotsStayFree := hold > 0 && !w.turnstileKeepsUp(2*hold)
	if !w.Congested || !mostSlotsStayFree {
		return 0
	}
	// The try stays in the last quarter of the wait, even if one slow write has inflated RoundTrip.
	return min(entryRoundTrips*w.RoundTrip, (waited+waitLeft)/4, waitLeft)
}

// turnstileKeepsUp reports whether the turnstile admits callers as fast as such holds free the slots.
func (w Waiter) turnstileKeepsUp(hold time.Duration) bool {
	return hold >= time.Duration(w.Slots)*w.turnTime()+entryRoundTrips*w.RoundTrip
}

// wouldMissTurns reports whether the call gets no notifications, and the queue of each slot is too long to
// pass within slotWait. Every turn would then go to a waiter that leaves the queue before its next poll.
func (w Waiter) wouldMissTurns() bool {
	aheadPerSlot := time.Duration(w.Ahead/w.Slots - 1)
	return aheadPerSlot*w.turnTime() > slotWait && w.MissesNotifications
}

// turnTime estimates how long the turnstile takes for each caller. That is about twice as long on an
// SQL store, where the requests for the slots share a connection. Conflicts inflate RoundTrip, so the
// estimate is not doubled under congestion.
func (w Waiter) turnTime() time.Duration {
	if w.CommitsToDisk && !w.Congested {
		return 2 * turnRoundTrips * w.RoundTrip
	}
	return turnRoundTrips * w.RoundTrip
}

// UsesTurnstile is false for the first waiter for a single slot, whose queue keeps it ahead, and for a
// caller that holds a slot, which the waiters ahead may need.
func (w Waiter) UsesTurnstile() bool { return (w.Slots > 1 || w.FoundWaiters()) && !w.Nested }

// FoundWaiters reports whether others were already waiting when the call arrived.
func (w Waiter) FoundWaiters() bool { return w.Ahead > w.Slots }

// BriefWait returns a random duration of at most slotWait.
func BriefWait() time.Duration { return slotWait/2 + rand.N(slotWait/2) }

// BriefStay is BriefWait for a stay in all queues. It is longer, so that leaving and joining take a small part of it.
func BriefStay(roundTrip time.Duration) time.Duration {
	const stayRoundTrips = 30
	return BriefWait() + stayRoundTrips*roundTrip
}

// Holds estimates how long slots are held. The zero value knows no hold. It is safe for concurrent use.
type Holds struct{ mean atomic.Int64 }

// Mean returns the estimate, or 0 until a slot has ended.
func (h *Holds) Mean() time.Duration { return time.Duration(h.mean.Load()) }

// Record updates the mean, in which the latest hold has a weight of a quarter. The first one counts
// double, so that a single short hold does not end the order. An unusually long one counts only in part,
// because a stall of the holders would otherwise send the resulting backlog to the turnstile.
func (h *Holds) Record(hold time.Duration) {
	if mean := h.Mean(); mean > 0 {
		hold = (3*mean + min(hold, max(2*mean, slotWait/4))) / 4
	} else {
		hold *= 2
	}
	h.mean.Store(int64(max(hold, 1)))
}
