package modelstore

import (
	"context"
	"sync"
	"time"
)

// Background runs a store's cleanup, one round at a time. The zero value is ready to use.
type Background struct {
	mu     sync.Mutex
	cancel context.CancelFunc // ends the round in progress; nil if there is none
	done   chan struct{}      // closed when the round finishes
	closed bool
}

// Start starts a round with the timeout limit. It has no effect while a round is in progress or
// after Close.
func (b *Background) Start(limit time.Duration, round func(context.Context)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.cancel != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	done := make(chan struct{})
	b.cancel, b.done = cancel, done
	go func() { // ends when the round finishes, times out or is canceled by Close
		defer close(done)
		defer cancel()
		round(ctx)
		b.mu.Lock()
		b.cancel = nil
		b.mu.Unlock()
	}()
}

// Close cancels the current round, waits for it, and prevents new rounds.
func (b *Background) Close() {
	b.mu.Lock()
	b.closed = true
	if b.cancel != nil {
		b.cancel()
	}
	done := b.done
	b.mu.Unlock()
	if done != nil {
		<-done
	}
}

// Wait waits at most limit for the current round to finish. Calling it before Close lets
// short-lived clients make progress.
func (b *Background) Wait(limit time.Duration) {
	b.mu.Lock()
	done := b.done
	b.mu.Unlock()
	if done != nil {
		select {
		case <-done:
		case <-time.After(limit):
		}
	}
}
