package batch

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// Lane batches the requests that one [Caller] sends to a store. It has one batch in flight, or two while
// the first is [Overdue]. It is safe for concurrent use. Its fields must not change after the first call to Do.
type Lane[Q, R any] struct {
	// Send, MaxSize and Compatible are as in [Batcher].
	Send       func(ctx context.Context, calls []*Call[Q, R])
	MaxSize    int
	Compatible func(first, next Q) bool

	// Timeout is that of a request. RoundTrip estimates its duration until one has succeeded.
	Timeout, RoundTrip time.Duration
	// HasSpare reports whether the store can afford a connection for a second batch. It must not block.
	HasSpare func() bool

	mu      sync.Mutex
	queue   []*Call[Q, R]
	ready   time.Time           // nothing is sent until then
	settled bool                // ready includes settleTime for the next batch
	active  []*laneFlight[Q, R] // in flight and not [Stalled], the oldest first
	claims  int                 // on the second connection; see ClaimSecond
	fastest time.Duration       // unlike an average, not raised by blocked requests
	timer   *time.Timer         // runs while the queue is not empty
}

// settleTime precedes a second batch. If the process itself was paused, that lets it read the overdue
// response, and start the other requests that HasSpare must count.
const settleTime = 5 * time.Millisecond

type laneFlight[Q, R any] struct {
	*flight[Q, R]
	began time.Time
}

// Do is like [Batcher.Do].
func (l *Lane[Q, R]) Do(ctx context.Context, key string, request Q) (R, error) {
	c := &Call[Q, R]{Request: request, ctx: ctx, key: key, done: make(chan struct{})}
	l.update(func() {
		if len(l.queue) == 0 {
			l.ready, l.settled = time.Now().Add(OriginOf(ctx).WaveDelay()), false
		}
		l.queue = append(l.queue, c)
	})
	OriginOf(ctx).Wave.Arrive(key, l.endWaveDelay)
	select {
	case <-c.done:
	case <-ctx.Done():
		if sentAlone := l.abandon(c); !sentAlone {
			var zero R
			return zero, ctx.Err()
		}
		<-c.done // Send has ctx, and its error says whether the request was delivered
	}
	return c.Response, c.Err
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

// abandon removes c from the queue, or cancels its batch if no other caller waits for it.
func (l *Lane[Q, R]) abandon(c *Call[Q, R]) (sentAlone bool) {
	l.update(func() {
		l.queue = slices.DeleteFunc(l.queue, func(queued *Call[Q, R]) bool { return queued == c })
		if c.flight != nil {
			c.flight.leave()
			sentAlone = len(c.flight.calls) == 1
		}
	})
	return sentAlone
}

// update calls change with l.mu held, and then sends the calls that need not wait any longer.
func (l *Lane[Q, R]) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	if l.timer != nil {
		l.timer.Stop()
	}
	for len(l.queue) > 0 {
		if wait := l.dispatch(); wait > 0 && len(l.queue) > 0 {
			l.timer = time.AfterFunc(wait, func() { l.update(func() {}) }) // exits without blocking
			return
		}
	}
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
		l.active = l.active[1:]
		return 0
	case age < overdue:
		return overdue - age
	case len(l.active) > 1 || l.claims > 0 || !l.HasSpare():
	case !l.settled:
		l.ready, l.settled = time.Now().Add(settleTime), true
		return 0
	default:
		l.start(oldest.calls) // another request for the same row would block the second connection too
	}
	return min(overdue, Stalled(l.Timeout)-age) // nothing signals a change of HasSpare
}

// start sends a batch of queued calls, if any has a key that is not among those of except. l.mu must be held.
func (l *Lane[Q, R]) start(except []*Call[Q, R]) {
	f := &laneFlight[Q, R]{began: time.Now()}
	if f.flight, l.queue = split(l.queue, except, l.MaxSize, nil, l.Compatible); f.flight != nil {
		l.active, l.settled = append(l.active, f), false
		go l.run(f) // exits with Send, whose context is canceled when the last caller of the batch returns
	}
}

func (l *Lane[Q, R]) run(f *laneFlight[Q, R]) {
	l.Send(f.ctx, f.calls)
	l.update(func() {
		if took := time.Since(f.began); f.calls[0].Err == nil && (l.fastest == 0 || took < l.fastest) {
			l.fastest = took
		}
		l.active = slices.DeleteFunc(l.active, func(other *laneFlight[Q, R]) bool { return other == f })
	})
	f.finish()
}
