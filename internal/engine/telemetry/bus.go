// Package telemetry delivers events to observers and logs without flooding them or delaying locks.
package telemetry

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// flushTimeout is how long Flush waits for observers.
const flushTimeout = time.Second

// Bus delivers events of type E to observers. An operation queues its events while it holds a mutex and emits them
// afterwards, so the Bus counts the pending ones for Flush. The zero value has no observers.
type Bus[E any] struct {
	observers atomic.Pointer[[]func(E)]
	closed    atomic.Bool

	mu      sync.Mutex
	pending int           // events that are queued or being delivered
	idle    chan struct{} // closed when pending reaches 0; nil unless Flush is waiting
}

// Add adds an observer, unless it is nil.
func (b *Bus[E]) Add(observer func(E)) {
	if observer == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	var all []func(E)
	if before := b.observers.Load(); before != nil {
		all = slices.Clone(*before)
	}
	all = append(all, observer)
	b.observers.Store(&all)
}

// Observed reports whether there is an observer.
func (b *Bus[E]) Observed() bool { return b.observers.Load() != nil }

// Emit calls the observers in order, unless the Bus is closed.
func (b *Bus[E]) Emit(e E) {
	if all := b.observers.Load(); all != nil && !b.closed.Load() {
		for _, observer := range *all {
			observer(e)
		}
	}
}

// Queued adjusts the number of pending events by n.
func (b *Bus[E]) Queued(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pending += n
	if b.pending == 0 && b.idle != nil {
		close(b.idle)
		b.idle = nil
	}
}

// Flush waits until all pending events have been delivered. An operation may return before its
// event is emitted, and a subsequent Close must not drop it. If an observer itself calls Flush, it
// returns after flushTimeout.
func (b *Bus[E]) Flush(ctx context.Context) {
	b.mu.Lock()
	if b.pending == 0 {
		b.mu.Unlock()
		return
	}
	if b.idle == nil {
		b.idle = make(chan struct{})
	}
	idle := b.idle
	b.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
	case <-time.After(flushTimeout):
	}
}

// Close discards all later events.
func (b *Bus[E]) Close() { b.closed.Store(true) }
