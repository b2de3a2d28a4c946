package quorum

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/engine/hint"
	"github.com/quorumlock/quorum/internal/engine/semaphore"
)

// This file follows a call of Slots.Acquire. The call needs any one of n locks, and must not make the stores' load grow
// with the number of callers. It repeats three steps until it has a slot:
//
//  1. It waits in its Locker's line, in which only a few calls are active. The others are parked, and send nothing.
//  2. It makes a pass, which tries each slot once (slots_search.go). If a slot is free, the call ends here.
//  3. It waits in the stores' queues (slots_queue.go). The next pass accepts the slot that it gets there.
//
// After an outage, it pauses and starts over (call.repeat).

// slotCall is one call of [Slots.Acquire].
type slotCall struct {
	*call
	slots  *Slots
	nested bool         // the caller holds a slot already
	caller *hint.Caller // lets its concurrent requests for slots share connections
	place  *semaphore.Place

	slot  *Lease // nil until the call has one
	index int    // of slot

	// The following fields decide whether the call waits in order; see waiter.
	active        bool          // the call has made a pass since it was last parked
	activeAt      time.Duration // the call's age at the end of that pass
	activeBefore  time.Duration // how long it had been active when it was last parked
	atTurnstile   int           // the number of waiters that it found at the turnstile when it became active
	turnstileHeld time.Duration // how long the first of them had held the turnstile
	aheadAtSlot   atomic.Int64  // the most waiters that it has found ahead of it in the queue of one slot
	roundTrip     time.Duration // the longer of the reading of the turnstile and the first attempt on a slot
	probed        bool          // the stores have responded to such an attempt

	waited   bool          // the call has waited in the stores' queues since its latest pass
	patience time.Duration // how much longer the pass may wait for unused turns; see probeBlocked
}

// claim sets slot. After a failure, it leaves nothing behind.
func (c *slotCall) claim(ctx context.Context) error {
	c.nested = len(c.candidates(ctx)) < c.slots.n
	line := semaphore.LineID{Key: c.key, Slots: c.slots.n, CallLimit: c.callLimit(), FailOnOutage: c.settings.failOnOutage}
	deadline, _ := ctx.Deadline()
	c.place = c.locker.slotLines.Join(line, semaphore.Arrival{Wait: c.wait, Deadline: deadline, Nested: c.nested})
	err := c.repeat(ctx, func() error { return c.attempt(ctx) })
	if c.givesUpOnOutage(err) { // let all parked calls detect the outage concurrently
		c.place.AdmitAll()
	}
	c.locker.slotLines.Leave(c.place)
	if err != nil && c.wait != 0 && !errors.Is(err, errNested) {
		return withReasons(err, func(e *OpError) { e.holding = heldKeys(ctx) })
	}
	return err
}

// attempt repeats the three steps until the call has a slot, or something other than contention is in the way.
func (c *slotCall) attempt(ctx context.Context) error {
	limited, cancel := c.withinWait(ctx)
	defer cancel()
	for {
		if err := c.awaitTurn(ctx); err != nil {
			return err
		}

		passing := limited
		if c.isFirstPass() { // it may outlast Wait, so that even a short Wait finds a free slot or a reason
			passing = ctx
		}
		err := c.pass(passing)
		parked := false
		switch {
		case passing.Err() != nil: // an interrupted pass tells the line nothing about the slots
		case c.isTransient(err) && !c.givesUpOnOutage(err):
			parked = c.place.Failed(err, c.waited)
		default:
			c.place.Finished()
		}
		c.waited = !parked
		if !c.mayQueueAfter(err) || limited.Err() != nil {
			return err // nil if the pass has got a slot
		}
		c.noteFailure(err)
		c.reportWaiting(err)

		if !parked {
			if err := c.queue(limited); err != nil {
				return err
			}
		}
	}
}

// awaitTurn returns nil once the call is active. A parked call makes no requests, so its events and its error
// have the reason that the line's active calls have found.
func (c *slotCall) awaitTurn(ctx context.Context) error {
	if parked := c.place.Admitted() != nil; !parked {
		return nil
	}
	limited, cancel := c.withinWait(ctx)
	defer cancel()
	c.active, c.activeBefore = false, c.activeTime()
	if ctx.Err() == nil {
		c.start()
	}
	for report := time.NewTimer(firstWaitReport); limited.Err() == nil; {
		select {
		case <-c.place.Admitted():
			if limited.Err() == nil {
				c.place.Proceed()
				if latest := c.place.Reason(); latest != nil && c.last != nil { // an outage may have begun since its own pass
					c.noteFailure(latest)
				}
				return nil
			}
		case <-c.locker.leases.Closing:
			return c.slots.failed(ErrClosed)
		case <-report.C:
			c.reportWaiting(cmp.Or(c.place.Reason(), c.slots.full(nil)))
			report.Reset(nextWaitReport)
		case <-limited.Done():
		}
	}
	if ctx.Err() != nil {
		return withEndCause(cmp.Or(c.place.Reason(), c.slots.failed(limited.Err())), limited.Err())
	}
	if reason := c.place.WaitElapsed(); reason != nil {
		return withEndCause(reason, limited.Err())
	}
	return nil // the line has no reason yet, so the call makes a pass of its own
}

// activeTime returns how long the call has waited while it was active. It includes the time before the call was last
// parked, because newer calls could otherwise keep it from ever waiting in order.
func (c *slotCall) activeTime() time.Duration {
	if !c.active {
		return c.activeBefore
	}
	return c.activeBefore + c.elapsed() - c.activeAt
}

// isFirstPass reports whether no pass of the call has had a result yet.
func (c *slotCall) isFirstPass() bool { return c.last == nil }

// mayQueueAfter reports whether a pass that failed with err is followed by a wait in the stores'
// queues. After a timeout, that wait has the longer timeouts that slow stores need.
func (c *slotCall) mayQueueAfter(err error) bool {
	if c.wait == 0 || !c.isTransient(err) {
		return false
	}
	return errors.Is(err, ErrHeld) || (isTimeout(err) && !c.settings.failOnOutage)
}

// pass acquires a slot unless the call has one, without waiting for a holder. After a failure, it has none.
func (c *slotCall) pass(ctx context.Context) error {
	err := c.ensureSlot(ctx)
	if err == nil {
		c.refresh(ctx, c.slot)
		if lost := c.slot.Err(); lost != nil {
			err = c.slots.failed(lost)
		}
	}
	if err != nil {
		c.discard(ctx, c.slot)
		c.slot = nil
	}
	return err
}

// ensureSlot looks for a free slot, unless the call has got one from a queue or must let others go first.
func (c *slotCall) ensureSlot(ctx context.Context) error {
	if c.slot != nil {
		return nil
	}
	untried := c.candidates(ctx)
	if len(untried) == 0 {
		return c.slots.failed(errNested)
	}
	if !c.active {
		c.active, c.activeAt = true, c.elapsed()
		defer func() { c.activeAt = c.elapsed() }() // the search itself does not count as waiting
		c.readTurnstile(ctx)
	}
	// A call that has waited in vain searches anyway, because its slot may be held for much longer than the others.
	untried = c.place.Unsearched(untried, c.slots.memory.Backlog.IsLikely() && !c.waited)
	if len(untried) == 0 || (c.isFirstPass() && c.waiter().MustQueue()) {
		// Other waiters cover all slots, or a search could overtake the waiters at the turnstile.
		c.start()
		return c.slots.full(nil)
	}
	c.patience = c.callLimit()
	justTaken, err := c.probe(ctx, untried)
	// Another call's wave may briefly hold slots that it does not need. A call that waits gets them from their queues.
	if hasWaves := c.slots.n > singleProbes; hasWaves && c.wait == 0 && len(justTaken) > 0 && errors.Is(err, ErrHeld) {
		_, err = c.probe(ctx, justTaken)
	}
	return err
}
