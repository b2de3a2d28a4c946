package lockvalue

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file runs the recovery of values for one client. Any request can reveal that a store has lost its values, but
// the copy may take far longer than that request's caller can wait. For example, ten concurrent reads find the same
// incomplete store. They start one run in the background, and those that lack a quorum wait for it until their contexts
// are done.

const (
	attempts    = 3                      // per run or transfer
	runInterval = time.Second            // minimum pause before a run that nobody waits for
	probeGrace  = 250 * time.Millisecond // how long Close waits for requests that may reveal an incomplete store
	closeGrace  = time.Second            // how long Close lets a run start new batches
)

var errClosed = errors.New("the client is closed")

// Worker restores values in the background, one run at a time. It has no goroutine while idle.
type Worker struct {
	set     *Set
	ctx     context.Context
	cancel  context.CancelFunc
	closing chan struct{} // closed when stopAt is set

	mu       sync.Mutex
	current  *run
	lastRun  time.Time
	stopAt   time.Time // set by Close
	requests int       // in flight; see Track
	idle     chan struct{}
}

type run struct {
	done  chan struct{}
	again bool // the stores may have changed since the current attempt surveyed them
	err   error
}

// NewWorker returns an idle Worker.
func NewWorker(set *Set) *Worker {
	ctx, cancel := context.WithCancel(context.Background())
	return &Worker{set: set, ctx: ctx, cancel: cancel, closing: make(chan struct{})}
}

// Start begins restoring values without waiting for the result.
func (w *Worker) Start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.start()
}

// Restore restores the values of the stores that have left quarantine. If ctx is canceled first, it
// returns the context's error and the work continues in the background.
func (w *Worker) Restore(ctx context.Context) error {
	w.mu.Lock()
	r := w.start()
	w.mu.Unlock()
	if r == nil {
		return errClosed
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// RestoreNew is like Restore for a set that an operator has declared new; see [Set.completeNew].
func (w *Worker) RestoreNew(ctx context.Context) error {
	if err := w.Restore(ctx); !errors.Is(err, ErrBlocked) {
		return err
	}
	return w.set.completeNew(ctx)
}

// start returns the current run, starting one unless the Worker is closed. The caller holds mu.
func (w *Worker) start() *run {
	if w.current != nil {
		w.current.again = true
	} else if w.stopAt.IsZero() {
		w.current = &run{done: make(chan struct{})}
		go w.work(w.current) // ends after a bounded number of attempts, or with Close
	}
	return w.current
}

func (w *Worker) work(r *run) {
	defer close(r.done)
	for n, repeat := 1, true; repeat; n++ {
		r.err = w.set.restoreInTurn(w.ctx, w.stopping, w.closing)
		mayRepeat := n < attempts && !w.stopping() && w.ctx.Err() == nil && !errors.Is(r.err, errClaimed)
		w.mu.Lock()
		repeat = mayRepeat && (r.again || errors.Is(r.err, errInterrupted))
		r.again = false
		if !repeat {
			w.current, w.lastRun = nil, time.Now()
		}
		w.mu.Unlock()
	}
}

func (w *Worker) isClosing() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.stopAt.IsZero()
}

func (w *Worker) stopping() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.stopAt.IsZero() && !time.Now().Before(w.stopAt)
}

// Track registers a request whose response shows whether a store is complete. The caller must call
// done exactly once; an incomplete store starts a run.
func (w *Worker) Track() (done func(incomplete bool)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requests++
	if w.requests == 1 {
		w.idle = make(chan struct{})
	}
	return func(incomplete bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if incomplete && w.current == nil && time.Since(w.lastRun) >= runInterval {
			w.start()
		}
		w.requests--
		if w.requests == 0 {
			close(w.idle)
			w.idle = nil
		}
	}
}

// Check probes a store in the background and starts a run if it is incomplete.
func (w *Worker) Check(store int) {
	if w.set.Stores[store] == nil || len(w.set.Stores) == 1 {
		return // there is nothing to copy
	}
	done := w.Track()
	go func() { // ends with the request, or with Close
		h, err := Probe(w.ctx, w.set.Stores[store])
		done(err == nil && !h.Complete)
	}()
}

// RecoveredWithoutQuorum calls [Set.RecoveredWithoutQuorum].
func (w *Worker) RecoveredWithoutQuorum(store int, keptRecord bool) {
	w.set.RecoveredWithoutQuorum(store, keptRecord)
}

// Close stops the Worker. Unless ctx is canceled first, a run continues until its first checkpoint
// after closeGrace, so that recovery makes progress even if every client is short-lived. A run that
// is waiting for another client ends immediately.
func (w *Worker) Close(ctx context.Context) {
	defer w.cancel()
	w.mu.Lock()
	idle := w.idle
	w.mu.Unlock()
	if idle != nil {
		select {
		case <-idle:
		case <-time.After(probeGrace):
		case <-ctx.Done():
		}
	}
	w.mu.Lock()
	r := w.current
	if w.stopAt.IsZero() {
		close(w.closing)
	}
	w.stopAt = time.Now().Add(closeGrace)
	w.mu.Unlock()
	if r != nil {
		_ = delay.UntilClosed(ctx, r.done)
	}
}
