package waiters

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file shares one subscription per key and store, called a watch, among all leases of a process that listen to the
// key. For example, a hundred goroutines wait for a key on three stores, and the stores see three watches. A notification
// that a vote has ended goes to all listeners, and one that announces a waiter's turn only to that waiter. Notifications
// are only hints, so a watch that fails is simply restarted.

// Watcher is a store that reports changes of a key.
type Watcher struct {
	Name  string
	Store int // the member of the set that it belongs to
	// Watch calls tell for every change until ctx is done, and then returns nil.
	Watch func(ctx context.Context, key string, tell func(Event)) error
}

// Event is a change that a store reported.
type Event struct {
	core.Wake
	Digest string // identifies the waiter whose turn it is; see Waiter
}

const (
	// maxHeldWatches limits the keys that are watched only for holders. An unwatched holder
	// detects a loss at its next renewal.
	maxHeldWatches = 1000
	// watchIdleTimeout is how long a watch outlives its last listener, so that repeated
	// acquisitions can reuse it.
	watchIdleTimeout = time.Second
	// A failed watch is retried with exponential backoff.
	watchRetryMin = 100 * time.Millisecond
	watchRetryMax = 10 * time.Second
)

// watch is the state shared by a key's listeners.
type watch struct {
	listeners  map[string]Waiter // by digest
	active     core.Mask         // stores whose watch is established
	cancel     func()            // ends the watches; nil where there are none
	idleTimer  *time.Timer       // calls cancel after watchIdleTimeout
	generation uint64
	pending    []notification // events not yet delivered to every listener
}

// notification is an event of a store.
type notification struct {
	store int
	event Event
}

// isWatched reports whether the key, which may be nil, has watches that have not been stopped.
func (k *key) isWatched() bool { return k != nil && k.cancel != nil }

func (k *watch) listen(w Waiter) {
	if k.listeners == nil {
		k.listeners = map[string]Waiter{}
	}
	k.listeners[w.Digest()] = w
}

// listenersOf returns the recipients of an event: the listener that it names, or all of them.
func (k *watch) listenersOf(e Event) []Waiter {
	if e.Kind != core.WakeTurn && e.Kind != core.WakeNext {
		return slices.Collect(maps.Values(k.listeners))
	}
	if w, ok := k.listeners[e.Digest]; ok {
		return []Waiter{w}
	}
	return nil
}

// Watches reports whether any store reports changes.
func (r *Registry) Watches() bool { return len(r.watchers) > 0 }

// Listen subscribes w to changes of its key, starting the watches if necessary. holds
// distinguishes a holder from a waiter. active is the set of stores whose watch is already
// established, for which w gets no WakeStarted. The caller may hold w's lock.
func (r *Registry) Listen(w Waiter, holds bool) (active core.Mask) {
	if len(r.watchers) == 0 {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	k := r.keys[w.Key()]
	watched := k.isWatched()
	listens := watched && k.listeners[w.Digest()] == w
	exceedsLimit := holds && !watched && r.watched >= maxHeldWatches
	if r.closed || listens || exceedsLimit {
		return 0
	}
	k = r.entry(w.Key())
	k.listen(w)
	if watched {
		return k.active
	}
	ctx, cancel := context.WithCancel(context.Background())
	k.cancel = cancel
	r.watched++
	r.generation++
	k.generation = r.generation
	r.running += len(r.watchers)
	for _, s := range r.watchers {
		go r.watch(ctx, s, w.Key(), k.generation) // ends with the key's last listener or Close, which waits for it
	}
	return 0
}

// ListenIfWatched is like Listen, but does nothing and returns false unless the key is already
// watched.
func (r *Registry) ListenIfWatched(w Waiter) (listens bool, active core.Mask) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := r.keys[w.Key()]
	if !k.isWatched() {
		return false, 0
	}
	k.listen(w)
	return true, k.active
}

// Unlisten unsubscribes w. The watches stop watchIdleTimeout after the last listener leaves.
func (r *Registry) Unlisten(w Waiter) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := w.Key()
	k := r.keys[name]
	if k == nil {
		return
	}
	if digest := w.Digest(); k.listeners[digest] == w {
		delete(k.listeners, digest)
	}
	switch {
	case len(k.listeners) > 0 || !k.isWatched(): // there is nothing to stop
	case r.closed || r.watched > maxHeldWatches:
		r.stop(name, k)
	case k.idleTimer == nil:
		k.idleTimer = time.AfterFunc(watchIdleTimeout, func() { // ends immediately; Close stops the timer
			r.mu.Lock()
			defer r.mu.Unlock()
			if len(k.listeners) == 0 && k.isWatched() {
				r.stop(name, k)
			}
		})
	default:
		k.idleTimer.Reset(watchIdleTimeout)
	}
	r.drop(name, k)
}

// stop ends the watches of a key. The caller holds mu.
func (r *Registry) stop(name string, k *key) {
	k.cancel()
	k.cancel, k.active = nil, 0
	r.watched--
	r.drop(name, k)
}

// Replace transfers w's subscription to successor.
func (r *Registry) Replace(w, successor Waiter) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if k := r.keys[w.Key()]; k != nil && k.listeners[w.Digest()] == w {
		k.listeners[successor.Digest()] = successor
	}
}

// watch maintains one store's watch of a key until ctx is done.
func (r *Registry) watch(ctx context.Context, s Watcher, name string, generation uint64) {
	defer r.done()
	pause := watchRetryMin
	for ctx.Err() == nil {
		err := s.watch(ctx, name, func(e Event) {
			if e.Kind == core.WakeStarted {
				pause = watchRetryMin
			}
			r.publish(s.Store, name, generation, e)
		})
		r.publish(s.Store, name, generation, Event{Wake: core.Wake{Kind: core.WakeEnded}})
		if err == nil && ctx.Err() != nil {
			return
		}
		delay.Sleep(ctx, pause)
		pause = min(2*pause, watchRetryMax)
	}
}

// watch makes one call of Watch. It turns a panic of the store into an error.
func (s Watcher) watch(ctx context.Context, name string, tell func(Event)) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("store %q panicked: %v", s.Name, p)
		}
	}()
	return s.Watch(ctx, name, tell)
}

// publish queues an event for the key's listeners, in order and without blocking the store. It
// drops events from an older generation, because a late WakeEnded from a canceled watch would mark
// the store as unwatched while a newer watch is active. It also coalesces pending changes, so that
// many readers are not each notified of every release.
func (r *Registry) publish(store int, name string, generation uint64, e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := r.keys[name]
	if r.closed || !k.isWatched() || k.generation != generation {
		return
	}
	switch e.Kind {
	case core.WakeStarted:
		k.active = k.active.With(store)
	case core.WakeEnded:
		k.active = k.active.Without(store)
	case core.WakeTurn, core.WakeNext:
		if len(k.pending) == 0 && k.listeners[e.Digest] == nil {
			return // addressed to another process, as most are
		}
	}
	n := notification{store, e}
	if e.Kind == core.WakeChanged && len(k.pending) > 1 && slices.Contains(k.pending[1:], n) {
		return // the first is being delivered
	}
	k.pending = append(k.pending, n)
	if len(k.pending) == 1 {
		r.running++
		go r.deliver(k) // ends when nothing is pending; Close waits for it
	}
}

// deliver notifies the listeners until nothing is pending. The current event stays in the list,
// which ensures a single delivering goroutine per key.
func (r *Registry) deliver(k *key) {
	defer r.done()
	for n, to, ok := r.nextPending(k, 0); ok; n, to, ok = r.nextPending(k, 1) {
		for _, w := range to {
			w.Notify(n.store, n.event.Wake)
		}
	}
}

// nextPending drops the delivered events and returns the next one with its recipients.
func (r *Registry) nextPending(k *key, delivered int) (next notification, to []Waiter, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k.pending = k.pending[delivered:]
	if len(k.pending) == 0 {
		return next, nil, false
	}
	next = k.pending[0]
	return next, k.listenersOf(next.event), true
}

func (r *Registry) done() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running--
	if r.running == 0 && r.closed {
		close(r.idle)
	}
}

// Close cancels all watches and waits for them to stop, until ctx is done or limit elapses. The
// limit guards against stores that ignore their context.
func (r *Registry) Close(ctx context.Context, limit time.Duration) {
	r.mu.Lock()
	closed := r.closed
	r.closed = true
	for _, k := range r.keys {
		if k.cancel != nil {
			k.cancel()
		}
		if k.idleTimer != nil {
			k.idleTimer.Stop()
		}
	}
	if r.running == 0 && !closed {
		close(r.idle)
	}
	r.mu.Unlock()
	select {
	case <-r.idle:
	case <-time.After(limit):
	case <-ctx.Done():
	}
}
