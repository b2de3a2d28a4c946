package batch

import (
	"slices"
	"time"
)

// This file lets a copy compete with an overdue batch; see [Lane.Repeat]. The lane's mutex must be held.

// repeat sends copies of the calls of an overdue batch.
func (l *Lane[Q, R]) repeat(overdue *laneFlight[Q, R]) {
	overdue.repeatable = false
	var copies []*Call[Q, R]
	for _, c := range overdue.calls {
		if c.ctx.Err() == nil && l.AllowRepeat(c.Request) {
			copies = append(copies, &Call[Q, R]{Request: c.Request, ctx: c.ctx, key: c.key, done: make(chan struct{}), original: c})
		}
	}
	if len(copies) == 0 {
		return
	}
	f := &laneFlight[Q, R]{flight: &flight[Q, R]{calls: copies}, began: time.Now()}
	f.ctx, f.cancel = sharedContext(overdue.calls) // outlasts the first batch, because a cancellation costs the connection
	f.waitEnded = OriginOf(copies[0].ctx).WaitEnded
	overdue.waitEnded = f.waitEnded
	l.active, l.doubled = append(l.active, f), append(l.doubled, overdue, f)
	go l.run(f, l.Repeat) // exits with Repeat, by the deadline of the calls
}

// resolve records that f has ended, and passes the responses to a repeat on to the callers.
func (f *laneFlight[Q, R]) resolve() {
	for _, c := range f.calls {
		c.resolved = true
		if c.original != nil && c.Err == nil {
			c.original.resolved = true
			c.original.early <- c.Response
		}
	}
}

// unresolved returns the calls of f that have no result from another copy.
func (f *laneFlight[Q, R]) unresolved() []*Call[Q, R] {
	return slices.DeleteFunc(slices.Clone(f.calls), func(c *Call[Q, R]) bool {
		return c.resolved || (c.original != nil && c.original.resolved)
	})
}

// retireOvertaken makes the copies that no call waits for end with their caller's wait. Until then they may
// still respond, which saves their connections.
func (l *Lane[Q, R]) retireOvertaken() {
	var awaited []*laneFlight[Q, R]
	for _, f := range l.doubled {
		if f.isAwaited() {
			awaited = append(awaited, f)
			continue
		}
		go func() { // exits with f
			select {
			case <-f.waitEnded:
				f.cancel()
			case <-f.ctx.Done():
			}
		}()
	}
	l.doubled = awaited
}

func (f *laneFlight[Q, R]) isAwaited() bool {
	return slices.ContainsFunc(f.unresolved(), func(c *Call[Q, R]) bool { return c.ctx.Err() == nil })
}
