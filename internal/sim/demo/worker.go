package demo

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

const (
	// margin is the remaining validity at which a worker stops, as quorum run stops
	// a command. It allows for a goroutine that a busy machine wakes late.
	margin = lockTTL / 4
	// attemptWait is how long an attempt waits for the lock.
	attemptWait = 2 * time.Second
	// closeLimit bounds the time for releasing locks at the end.
	closeLimit = 6 * time.Second
)

var errExpiring = errors.New("the lease is about to expire")

// worker repeatedly acquires the lock through a dedicated Locker.
type worker struct {
	*demo
	number int
	locker *quorum.Locker
	random *rand.Rand
}

func (w *worker) run(ctx context.Context) {
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeLimit)
		defer cancel()
		_ = w.locker.Close(closing)
	}()
	for ctx.Err() == nil {
		lease, err := w.locker.Acquire(ctx, lockKey, quorum.Wait(attemptWait))
		switch {
		case err == nil:
			w.hold(ctx, lease)
		case ctx.Err() != nil || errors.Is(err, quorum.ErrHeld):
		case errors.Is(err, quorum.ErrMismatch):
			w.fail(err) // waiting would not help
		default:
			w.guard.outage()
			w.screen.event("worker %d could not reach a quorum: %s", w.number, strings.TrimPrefix(err.Error(), "quorum: "))
			delay.Sleep(ctx, 100*time.Millisecond)
		}
	}
}

// hold works under the lock for 50 to 250 ms, and occasionally for longer than the TTL to exercise
// renewal.
func (w *worker) hold(ctx context.Context, lease *quorum.Lease) {
	work := 50*time.Millisecond + time.Duration(w.random.Int64N(int64(200*time.Millisecond)))
	if w.random.IntN(10) == 0 {
		work += lockTTL
	}
	if lease.Remaining() > margin && w.guard.enter(lease) {
		votes := slices.DeleteFunc(lease.Votes(), w.nodes.isFromQuarantine)
		w.screen.event("worker %d acquired the lock, token %d, votes %s", w.number, lease.Token(), voters(votes))
		if work > lockTTL {
			w.screen.event("worker %d has a long job (%.1fs) and renews the lock meanwhile", w.number, work.Seconds())
		}
		if done := workOn(ctx, lease, work); !done {
			w.guard.lost()
			w.screen.event("worker %d lost the lock, token %d: %v", w.number, lease.Token(), cmp.Or(lease.Err(), errExpiring))
		}
	}
	_ = lease.Release(ctx) // an unresponsive store frees the lock after the TTL
	delay.Sleep(ctx, time.Duration(w.random.Int64N(int64(200*time.Millisecond))))
}

// workOn returns true when the work is done, and false when the lock was lost or
// is about to expire.
func workOn(ctx context.Context, lease *quorum.Lease, work time.Duration) bool {
	done := time.After(work)
	for {
		left := lease.Remaining() - margin
		if left <= 0 {
			return false
		}
		select {
		case <-done:
			return true
		case <-ctx.Done():
			return true
		case <-lease.Context().Done():
			return false
		case <-time.After(left):
		}
	}
}
