package quorum

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
)

// The events of a call describe the call, and not the steps that implement it.

// A call reports EventWaiting as often as an acquisition does. Its steps prompt the reports, so the
// interval is a little shorter than theirs.
const (
	firstWaitReport = 2 * time.Second
	nextWaitReport  = 9 * time.Second
)

// run calls steps, which acquires the call's leases. If it fails, run reports the one failure of the
// call and returns the caller's error.
func (c *call) run(ctx context.Context, steps func() error) error {
	c.locker.reports.Queued(1) // so that Close waits for the failure that it causes
	defer c.locker.reports.Queued(-1)
	err := steps()
	if err == nil {
		return nil
	}
	err = c.withClosed(err)
	if c.key != "" {
		err = withReasons(err, func(e *OpError) { e.Key = c.key })
	}
	err = withContextCause(ctx, err)
	e := c.event(EventFailed, err)
	c.mu.Lock()
	started := c.started || len(e.Votes) > 0
	c.mu.Unlock()
	if started {
		c.locker.reports.emit(e)
	}
	return err
}

// withClosed makes err match ErrClosed if Close has ended one of the call's leases.
func (c *call) withClosed(err error) error {
	var lost *LostError
	if !errors.As(err, &lost) || lost.Reason != LostClosed || errors.Is(err, ErrClosed) {
		return err
	}
	if err == lost {
		err = c.locker.backend().opError(c.settings.op, lost.Key, lost)
	}
	return withReasons(err, func(e *OpError) { e.reasons = slices.Insert(e.reasons, 0, ErrClosed) })
}

// start records that the call owes its observers an outcome.
func (c *call) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = true
}

// conclude records that the call has reported its outcome.
func (c *call) conclude() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = false
}

// event returns an event of the call, with the details of a step that failed with err.
func (c *call) event(kind EventKind, err error) Event {
	c.mu.Lock()
	owner := c.owner
	c.mu.Unlock()
	e := Event{
		Kind: kind, Key: c.key, Owner: owner, Shared: c.settings.mode == ModeShared, Took: c.elapsed(), Err: err,
		Context: c.values, Holding: heldKeys(c.values),
	}
	var op *OpError
	var lost *LostError
	switch {
	case errors.As(err, &op):
		e.Key, e.Votes = cmp.Or(c.key, op.Key), op.Votes
		if len(op.holding) > 0 {
			e.Holding = slices.Clone(op.holding)
		}
	case errors.As(err, &lost):
		e.Key = cmp.Or(c.key, lost.Key)
	}
	return e
}

// announce reports a provisional lease as acquired, and enables its other events. A lease that has
// just been lost stays hidden. The caller holds the driver's lock.
func (c *call) announce(now clock.Instant, l *Lease) {
	if !l.hidden || l.machine.Stage() != core.StageHeld {
		return
	}
	l.hidden, l.started = false, now
	q := l.machine.Quorum()
	l.emit(Event{Kind: EventAcquired, Took: now.Sub(c.began), Left: q.Until().Sub(now), Previous: Previous(q.Previous())})
}

// filter returns what observers see of an event of a provisional lease.
func (c *call) filter(e Event) (_ Event, visible bool) {
	switch e.Kind {
	case EventReleaseFail:
		return e, true
	case EventWaiting:
		e.Key, e.Took = cmp.Or(c.key, e.Key), c.elapsed()
		return e, c.claimReport()
	case EventFailed:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.owner = e.Owner
	}
	return e, false
}

// claimReport reports whether an EventWaiting is due, and schedules the next one if so.
func (c *call) claimReport() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	elapsed := c.elapsed()
	if elapsed < c.reportAt {
		return false
	}
	c.reportAt = elapsed + nextWaitReport
	return true
}

// reportWaiting emits EventWaiting if it is due. err is why the call is waiting.
func (c *call) reportWaiting(err error) {
	if due := c.claimReport(); !due {
		return
	}
	e := c.event(EventWaiting, err)
	if errors.Is(err, ErrHeld) {
		e.Err = ErrHeld
		if refused := (*RefusedError)(nil); errors.As(err, &refused) && refused.Outcome == OutcomeContended {
			e.Label, e.Left = refused.Label, refused.Left
		}
	} else {
		e.Err = ErrNoQuorum
		if op := (*OpError)(nil); c.settings.observe == nil && errors.As(err, &op) {
			c.locker.reports.logOutage(c.settings.clock.Now(), op)
		}
	}
	c.locker.reports.emit(e)
}

// internalCall returns a call for a lock that no caller has asked for, and that observers never see.
func (l *Locker) internalCall(ctx context.Context, s *settings) *call {
	c := l.newCall(ctx, "", s)
	c.reportAt = math.MaxInt64
	return c
}
