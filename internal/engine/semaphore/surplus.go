package semaphore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// Surplus tracks the slots and queue entries that a Locker's calls no longer need. For example, a call requests three
// slots concurrently and is granted two. It returns with one, and the other is released in the background. Until then,
// the semaphore can look full to the next call, which therefore waits for such removals. The zero value is ready to use.
type Surplus struct {
	mu      sync.Mutex
	pending map[string]Removals // by the key of the semaphore
}

// Removals has a channel for each removal, which is closed when it ends.
type Removals []chan struct{}

// Go calls remove in a new goroutine. The removal is pending from now until remove returns, which must
// take a bounded time.
func (s *Surplus) Go(key string, remove func()) {
	done := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending == nil {
		s.pending = map[string]Removals{}
	}
	s.pending[key] = append(s.pending[key], done)
	go func() { // exits when remove returns
		defer s.end(key, done)
		remove()
	}()
}

func (s *Surplus) end(key string, done chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending[key] = slices.DeleteFunc(s.pending[key], func(c chan struct{}) bool { return c == done })
	if len(s.pending[key]) == 0 {
		delete(s.pending, key)
	}
	close(done)
}

// Pending returns the removals that are in progress. Later ones are not added, so they cannot prolong a wait.
func (s *Surplus) Pending(key string) Removals {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.pending[key])
}

// Await waits until the removals have ended, limit has elapsed, ctx is done or abort is closed. It returns
// what remains of limit, and whether a removal has outlasted it.
func (r Removals) Await(ctx context.Context, limit time.Duration, abort <-chan struct{}) (left time.Duration, timedOut bool) {
	end := time.Now().Add(limit)
	for _, done := range r {
		select {
		case <-done:
		case <-ctx.Done():
		case <-abort:
		case <-time.After(time.Until(end)):
			if !delay.IsClosed(done) {
				return 0, true
			}
		}
	}
	return time.Until(end), false
}
