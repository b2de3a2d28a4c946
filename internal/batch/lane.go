package batch

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// Lane batches the requests that one [Caller] sends to a store. It has one batch in flight, or two while
// the first is [Overdue] or the store has an idle connection. It is safe for concurrent use. Its fields must
// not change after the first call to Do.
type Lane[Q, R any] struct {
	// Send, MaxSize and Compatible are as in [Batcher]. Send must also call [Connected].
	Send       func(ctx context.Context, calls []*Call[Q, R])
	MaxSize    int
	Compatible func(first, next Q) bool

	// Timeout is that of a request. RoundTrip estimates its duration until one has succeeded.
	Timeout, RoundTrip time.Duration
	// HasSpare reports whether the store can afford a connection for a second batch. It must not block.
	HasSpare func() bool
	// Idle, if set, lends a waiter a connection for a second batch before the first is overdue.
	Idle *Lender
	// Repeat, if set, is like Send for copies of the calls of an overdue batch, so that a dead connection does
	// not block all of its keys. Its errors are ignored. The first batch continues, because the server may only
	// be slow. AllowRepeat selects the calls, before any of them returns. It must not block.
	Repeat      func(ctx context.Context, calls []*Call[Q, R])
	AllowRepeat func(Q) bool
	// Drop, if set, returns an error for a request that is no longer worth sending. It must not block.
	Drop func(ctx context.Context, request Q) error

	mu      sync.Mutex
	queue   []*Call[Q, R]
	ready   time.Time           // nothing is sent until then
	settled bool                // ready includes settleTime for the next batch
	active  []*laneFlight[Q, R] // in flight and not [Stalled], the oldest first
	doubled []*laneFlight[Q, R] // the batches that have a repeat, and those repeats, while a call waits for them
	claims  int                 // on the second connection; see ClaimSecond
	endLoan func()              // set while the second batch uses a connection of Idle
	fastest time.Duration       // unlike an average, not raised by blocked requests
	timer   *time.Timer         // runs while hasWork is true
}

// settleTime precedes a second batch. If the process itself was paused, that lets it read the overdue
// response, and start the other requests that HasSpare must count.
const settleTime = 5 * time.Millisecond

type laneFlight[Q, R any] struct {
	*flight[Q, R]
	began      time.Time
	repeatable bool // it has several calls, and neither is a repeat nor has had one

	waitEnded <-chan struct{} // [Origin.WaitEnded] of the repeated calls
}

// Do is like [Batcher.Do], but outlasts ctx while its batch has no connection, at most until the latest
// deadline in that batch. [ErrNoConnection] then shows that the batch was not sent.
func (l *Lane[Q, R]) Do(ctx context.Context, key string, request Q) (R, error) {
	c := &Call[Q, R]{Request: request, ctx: ctx, key: key, done: make(chan struct{}), early: make(chan R, 1)}
	l.update(func() {
		if len(l.queue) == 0 {
			l.settled = false
			l.delay(OriginOf(ctx).WaveDelay())
		}
		l.queue = append(l.queue, c)
	})
	OriginOf(ctx).Wave.Arrive(key, l.endWaveDelay)
	select {
	case <-c.done:
	case response := <-c.early:
		return response, nil
	case <-ctx.Done():
		var zero R
		switch f := l.abandon(c); {
		case f == nil:
			return zero, ctx.Err()
		case f.connection != nil:
			return zero, cmp.Or(f.awaitConnection(), ctx.Err())
		}
		<-c.done // Send has ctx, and its error says whether the request was delivered
	}
	return c.Response, c.Err
}

// delay sends nothing for at least d. l.mu must be held.
func (l *Lane[Q, R]) delay(d time.Duration) {
	if until := time.Now().Add(d); until.After(l.ready) {
		l.ready = until
	}
}

func (l *Lane[Q, R]) endWaveDelay() {
	l.update(func() {
		if !l.settled {
			l.ready = time.Time{}
		}
	})
}

// ClaimSecond reserves the second connection for a request outside the lane, until done is called. If
// two batches are in flight, it first waits for one to end or stall.
func (l *Lane[Q, R]) ClaimSecond(ctx context.Context) (done func()) {
	var active []*laneFlight[Q, R]
	l.update(func() {
		l.claims++
		active = slices.Clone(l.active)
	})
	if len(active) > 1 {
		select {
		case <-active[0].calls[0].done:
		case <-active[1].calls[0].done:
		case <-time.After(Stalled(l.Timeout) - time.Since(active[0].began)):
		case <-ctx.Done():
		}
	}
	return func() { l.update(func() { l.claims-- }) }
}

// abandon removes c from the queue, or cancels its batch if no other caller waits for it. It returns
// that batch, or nil.
func (l *Lane[Q, R]) abandon(c *Call[Q, R]) (f *flight[Q, R]) {
	l.update(func() {
		l.queue = slices.DeleteFunc(l.queue, func(queued *Call[Q, R]) bool { return queued == c })
		if f = c.flight; f != nil {
			f.leave()
		}
	})
	return f
}

// update calls change with l.mu held, and then sends the calls that need not wait any longer.
func (l *Lane[Q, R]) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	l.retireOvertaken()
	if l.timer != nil {
		l.timer.Stop()
	}
	for l.hasWork() {
		if wait := l.dispatch(); wait > 0 && l.hasWork() {
			l.timer = time.AfterFunc(wait, func() { l.update(func() {}) }) // exits without blocking
			return
		}
	}
}

// hasWork reports whether there may be something to send or repeat. l.mu must be held.
func (l *Lane[Q, R]) hasWork() bool {
	return len(l.queue) > 0 || slices.ContainsFunc(l.active, func(f *laneFlight[Q, R]) bool { return f.repeatable })
}

// dispatch takes one step, and returns the time until the next one is due. l.mu must be held.
func (l *Lane[Q, R]) dispatch() time.Duration {
	if wait := time.Until(l.ready); wait > 0 {
		return wait
	}
	if len(l.active) == 0 {
		l.start(nil)
		return 0
	}
	oldest := l.active[0]
	age, overdue := time.Since(oldest.began), Overdue(cmp.Or(l.fastest, l.RoundTrip), l.Timeout)
	switch {
	case age >= Stalled(l.Timeout):
		l.active = slices.Delete(l.active, 0, 1)
		return 0
	case age < overdue:
		l.startOnIdle()
		return overdue - age
	case len(l.active) > 1 || l.claims > 0 || !l.HasSpare():
	case !l.settled:
		l.ready, l.settled = time.Now().Add(settleTime), true
		return 0
	case oldest.repeatable:
		l.repeat(oldest)
		return 0
	default:
		l.start(oldest.unresolved()) // another request for the same row would block the second connection too
	}
	return min(overdue, Stalled(l.Timeout)-age) // nothing signals a change of HasSpare
}

// startOnIdle sends a waiter's queued calls as a second batch, if it can borrow a connection. Its turn then
// does not wait behind a blocked poll. Regular use also spares that connection the pool's ping, which would
// delay a turn after the other one has died. l.mu must be held.
func (l *Lane[Q, R]) startOnIdle() {
	secondIsFree := len(l.active) == 1 && l.claims == 0 && l.endLoan == nil
	waiterIsNext := len(l.queue) > 0 && OriginOf(l.queue[0].ctx).IsKnownToWait()
	if l.Idle == nil || !secondIsFree || !waiterIsNext || !l.HasSpare() {
		return
	}
	l.endLoan = l.Idle.lend()
	if l.endLoan != nil {
		l.start(l.active[0].unresolved())
	}
	if len(l.active) == 1 {
		l.returnLoan()
	}
}

// returnLoan reports that the lane needs only one connection again. l.mu must be held.
func (l *Lane[Q, R]) returnLoan() {
	if l.endLoan != nil {
		l.endLoan()
		l.endLoan = nil
	}
}

// start sends a batch of queued calls, if any has a key that is not among those of except. l.mu must be held.
func (l *Lane[Q, R]) start(except []*Call[Q, R]) {
	l.dropUnneeded()
	f := &laneFlight[Q, R]{began: time.Now()}
	if f.flight, l.queue = split(l.queue, except, l.MaxSize, nil, l.Compatible); f.flight != nil {
		f.watchConnection()
		f.repeatable = l.Repeat != nil && len(f.calls) > 1
		l.active, l.settled = append(l.active, f), false
		go l.run(f, l.Send) // exits with Send, whose context is canceled when the last caller of the batch returns
	}
}

// dropUnneeded fails the queued calls that Drop selects. l.mu must be held.
func (l *Lane[Q, R]) dropUnneeded() {
	if l.Drop == nil {
		return
	}
	var needed []*Call[Q, R]
	for _, c := range l.queue {
		if c.Err = l.Drop(c.ctx, c.Request); c.Err == nil {
			needed = append(needed, c)
		} else {
			close(c.done)
		}
	}
	l.queue = needed
}

// awaitsReaction reports whether the next batch should wait until the caller has seen the responses to f.
// After a grant, a waiter abandons its queued requests, and releases its other keys together. l.mu must be held.
func (l *Lane[Q, R]) awaitsReaction(f *laneFlight[Q, R]) bool {
	mayAbandon := OriginOf(f.calls[0].ctx).Abandoned != nil
	return mayAbandon && l.RoundTrip >= Distant && len(f.calls)+len(l.queue) > 1
}

func (l *Lane[Q, R]) run(f *laneFlight[Q, R], send func(context.Context, []*Call[Q, R])) {
	send(f.ctx, f.calls)
	l.update(func() {
		f.resolve()
		l.returnLoan()
		if took := time.Since(f.began); f.calls[0].Err == nil && (l.fastest == 0 || took < l.fastest) {
			l.fastest = took
		}
		if l.awaitsReaction(f) {
			l.delay(GatherTime)
		}
		ended := func(other *laneFlight[Q, R]) bool { return other == f }
		l.active, l.doubled = slices.DeleteFunc(l.active, ended), slices.DeleteFunc(l.doubled, ended)
	})
	f.finish()
}
