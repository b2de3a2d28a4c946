package driver

import (
	"slices"
	"sync"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// Tracker is the set of leases that are held or still sending requests, so that a shutdown can find them and wait for
// them. A function that closes the Locker while it holds a lock would wait for itself, so its lease is made exempt. Each
// item stores its own position, which takes less memory than a map.
type Tracker[T any] struct {
	Closing chan struct{} // closed by Close
	Drained chan struct{} // closed when Close was called and no item is left
	Settled chan struct{} // closed when Close was called and only exempt items are left

	index  func(T) *int32
	mu     sync.Mutex
	closed bool
	items  []T
	exempt map[*int32]bool // a subset of items, by index field
}

// NewTracker returns an empty Tracker. index returns a field of an item that starts at zero and
// belongs to the Tracker.
func NewTracker[T any](index func(T) *int32) *Tracker[T] {
	return &Tracker[T]{Closing: make(chan struct{}), Drained: make(chan struct{}), Settled: make(chan struct{}), index: index}
}

// Add registers an item. It returns false if the Tracker is closed and the item is not already
// registered.
func (t *Tracker[T]) Add(item T) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return *t.index(item) > 0
	}
	t.add(item)
	return true
}

// Remove unregisters an item.
func (t *Tracker[T]) Remove(item T) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.remove(item)
	t.checkDrained()
}

// Replace atomically registers successor in place of old, even after Close, so that a shutdown
// always finds one of them.
func (t *Tracker[T]) Replace(old, successor T) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(successor)
	if t.exempt[t.index(old)] {
		t.exempt[t.index(successor)] = true
	}
	t.remove(old)
}

// Exempt keeps a registered item from delaying Settled.
func (t *Tracker[T]) Exempt(item T) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.exempt == nil {
		t.exempt = map[*int32]bool{}
	}
	if at := t.index(item); *at > 0 {
		t.exempt[at] = true
	}
	t.checkDrained()
}

// IsExempt reports whether an item is exempt and still registered.
func (t *Tracker[T]) IsExempt(item T) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.exempt[t.index(item)]
}

// All returns the registered items.
func (t *Tracker[T]) All() []T {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.items)
}

// Close stops accepting new items and returns the existing ones.
func (t *Tracker[T]) Close() []T {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		close(t.Closing)
	}
	t.closed = true
	t.checkDrained()
	return slices.Clone(t.items)
}

// add appends an item unless it is already there. Like remove and checkDrained, it requires the
// caller to hold mu.
func (t *Tracker[T]) add(item T) {
	if at := t.index(item); *at == 0 {
		t.items = append(t.items, item)
		*at = int32(len(t.items))
	}
}

// remove removes an item by moving the last one into its position.
func (t *Tracker[T]) remove(item T) {
	if at, end := *t.index(item), len(t.items)-1; at > 0 {
		last := t.items[end]
		t.items[at-1], *t.index(last) = last, at
		clear(t.items[end:])
		delete(t.exempt, t.index(item))
		t.items, *t.index(item) = t.items[:end], 0
	}
}

func (t *Tracker[T]) checkDrained() {
	if t.closed && len(t.items) == len(t.exempt) {
		closeOnce(t.Settled)
	}
	if t.closed && len(t.items) == 0 {
		closeOnce(t.Drained)
	}
}

func closeOnce(c chan struct{}) {
	if !delay.IsClosed(c) {
		close(c)
	}
}
