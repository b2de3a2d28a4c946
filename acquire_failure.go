package quorum

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// acquireFailed completes a failed acquisition.
func (l *Lease) acquireFailed(now clock.Instant, n core.Notice) {
	l.leaveAcquireLimit()
	failure := l.acquireError(now, n)
	l.cause, l.pending.failure = failure, failure
	p := l.pending
	p.undecided = n.End == core.EndWaitLimit && l.failureReason(n) == core.FailureNone
	mayRepeat := p.mayRepeat && n.End == core.EndDecided
	if held := len(failure.reasons) > 0 && failure.reasons[0] == ErrHeld; held && n.End == core.EndDecided {
		p.blocked = l.singleAttemptBlockage()
		l.backend().leftovers.Hurry(l.Key(), l.machine.Quorum().Contended())
	} else if held {
		l.excuseWaiter(now, failure, n.End)
	}
	switch {
	case n.End == core.EndMoved:
		p.retry, p.interruption = retryMoved, l.opError(l.settings.op, ErrMismatch)
	case mayRepeat && n.Failure == core.FailureNoQuorum && l.backend().quarantineMayEnd(failure.Votes):
		p.retry = retryRecovered
	case p.blocked.own != 0:
		p.retry, p.failed = retryReleased, l
	case l.mayHaveMissedMove(n, failure):
		p.retry, p.interruption = retryMoved, failure
	default:
		l.emitFailure(now, failure)
	}
	if p.retry == retryMoved {
		p.failed, p.place = l, l.machine.QueuePosition()
	}
	close(l.pending.decided)
}

// mayHaveMissedMove reports whether the acquisition may have failed only because the stores have
// reached a stage of a membership change that the Locker has not noticed.
func (l *Lease) mayHaveMissedMove(n core.Notice, failure *OpError) bool {
	if l.route == nil {
		return false
	}
	switch n.End {
	case core.EndDecided:
		return n.Failure == core.FailureNoQuorum || n.Failure == core.FailureMismatch
	case core.EndWaitLimit:
		return anyStoreMismatched(failure) && !errors.Is(failure, ErrHeld)
	}
	return false
}

// emitFailure reports the final failure of an acquisition. The caller holds the driver's lock.
func (l *Lease) emitFailure(now clock.Instant, err error) {
	l.emit(Event{Kind: EventFailed, Took: now.Sub(l.started), Err: err})
}

// reportFailure is emitFailure for a lease that left the report to its acquisition; see pendingAcquire.failed.
func (l *Lease) reportFailure(err error) {
	l.d.Do(func(now clock.Instant) { l.emitFailure(now, err) })
}

// acquireError returns the error of an Acquire that failed.
func (l *Lease) acquireError(now clock.Instant, n core.Notice) *OpError {
	e := l.votesError(l.settings.op, ErrNoQuorum)
	switch l.failureReason(n) {
	case core.FailureHeld:
		e.reasons[0] = ErrHeld
		if l.machine.Quorum().Phase() == core.PhaseLost {
			e.reasons[0] = ErrNotHeld // a failed Resume
		}
	case core.FailureMismatch:
		e.reasons[0] = ErrMismatch
	case core.FailureExpired:
		e.reasons[0] = ErrExpired
	case core.FailureNoQuorum:
		if l.backend().set.unsuitable(e.Votes) {
			e.reasons = append(e.reasons, errUnsuitable)
		}
	}
	decided := n.End == core.EndDecided && n.Failure != core.FailureExpired
	for i := range e.Votes {
		if v := &e.Votes[i]; decided && errors.Is(v.Err, fanout.ErrPending) && len(v.Votes) == 0 {
			v.Err = fanout.ErrAbandoned
		}
	}
	switch n.End {
	case core.EndWaitLimit:
		e.reasons = append(e.reasons, fmt.Errorf("gave up after waiting %s: %w", display.WithUnitHint(l.settings.wait), context.DeadlineExceeded))
	case core.EndCancelled:
		// During a change, another waiter's failure may have been a rejection by stores at a later stage.
		outage := l.failureReason(n) == core.FailureNoQuorum && (l.route == nil || n.Failure == core.FailureNoQuorum)
		e.interrupted(l.pending.ended, outage)
		if l.route != nil {
			dropMismatch(e)
		}
	case core.EndClosed:
		e.reasons = []error{ErrClosed}
	}
	if l.settings.wait != 0 {
		e.holding = heldKeys(l.values)
	}
	e.Took, e.Tries = now.Sub(l.started), int(l.machine.Quorum().Attempt())
	return e
}

// failureReason returns why an acquisition's attempts failed. A waiter that made no attempt, or
// none since it was parked, uses the outcome of the local waiter ahead of it.
func (l *Lease) failureReason(n core.Notice) core.Failure {
	if l.wasForcedOut(n.Failure) {
		return core.FailureHeld
	}
	if !l.knowsFailure(n) {
		if why, _ := l.backend().waiters.LastOutcome((*leaseWaiter)(l)); why == core.FailureHeld || why == core.FailureNoQuorum {
			return why
		}
	}
	return n.Failure
}

// knowsFailure reports whether n has a reason that is recent enough to explain the wait.
func (l *Lease) knowsFailure(n core.Notice) bool {
	switch {
	case n.Failure == core.FailureNone:
		return false
	case n.End == core.EndDecided || !l.settings.queues(): // the lease has made the latest attempt itself
		return true
	case n.Failure == core.FailureHeld:
		return n.Recent
	case n.Failure == core.FailureNoQuorum:
		return l.pending == nil || !l.pending.idle
	}
	return true
}

// wasForcedOut reports whether an acquisition lacks a quorum only because a Force has removed its votes
// before their token was confirmed. The state machine takes that for an outage, but it is contention.
// The cause is remembered during the next attempt, unless that finds a real outage.
func (l *Lease) wasForcedOut(why core.Failure) bool {
	if why != core.FailureNoQuorum || l.pending == nil || l.settings.op == "resume" {
		return false
	}
	forced, set := l.pending.forcedOut, l.backend().set
	var working core.Mask
	for i, v := range set.votes(l.d, l.machine.Quorum().View) {
		var refused *RefusedError
		regranted := v.Outcome == OutcomeNotHeld && v.Err == nil // a duplicate of the request took the key back
		removed := regranted || (errors.As(v.Err, &refused) && refused.Forced)
		forced = forced || removed
		failed := v.Err != nil && v.Err != fanout.ErrPending
		if !failed || removed || v.Outcome == OutcomeContended {
			working = working.With(i)
		}
	}
	return forced && set.shape.Rule.Met(working)
}

// errUnsuitable marks an acquisition failure that waiting cannot resolve.
var errUnsuitable = errors.New("too few servers meet the requirements to form a quorum")

// unsuitable reports whether the stores that rejected a request with [ErrUnsupported] rule out
// a quorum, whatever the others do.
func (c *CombinedStore) unsuitable(votes []Vote) bool {
	var usable core.Mask
	for i, v := range votes {
		rejected := errors.Is(v.Err, ErrUnsupported)
		if inner, nested := As[*CombinedStore](c.members[i]); nested {
			rejected = len(v.Votes) == len(inner.members) && inner.unsuitable(v.Votes)
		}
		if !rejected {
			usable = usable.With(i)
		}
	}
	return !c.shape.Rule.Met(usable)
}
