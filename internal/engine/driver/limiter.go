package driver

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrAborted means that the channel passed to [Limiter.Enter] was closed.
var ErrAborted = errors.New("aborted while waiting for a slot")

// Limiter bounds a Locker's concurrent acquisitions or releases and queues the rest in FIFO order. If 10,000 goroutines
// sent their requests together, most calls would time out and be retried, until none succeeded. A queued acquisition has
// sent nothing, so its call timeouts have not started.
//
// An acquisition holds a slot only for its first attempt. Retries are rare, because only one local
// waiter per key queries the stores, with backoff.
type Limiter chan struct{}

// Enter takes a slot and returns the remainder of wait. It gives up when ctx is done, abort is
// closed or a positive wait elapses. A wait of zero requests a single attempt, which may queue
// here indefinitely.
func (a Limiter) Enter(ctx context.Context, wait time.Duration, abort <-chan struct{}) (time.Duration, error) {
	select {
	case a <- struct{}{}:
		return wait, nil
	default:
	}
	began := time.Now()
	var timeout <-chan time.Time
	if wait > 0 {
		timeout = time.After(wait)
	}
	select {
	case a <- struct{}{}: // blocked senders are served in order
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-abort:
		return 0, ErrAborted
	case <-timeout:
		return 0, fmt.Errorf("this process is at its limit of %d in-flight acquisitions: %w", cap(a), context.DeadlineExceeded)
	}
	if wait > 0 {
		wait = max(wait-time.Since(began), 1)
	}
	return wait, nil
}

// Leave frees a slot.
func (a Limiter) Leave() { <-a }
