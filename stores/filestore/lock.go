package filestore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// errLocked means that another open file has the lock.
var errLocked = errors.New("locked by another process or store")

// Each call reads a key's file, decides and writes the result. Without mutual exclusion, two processes could both
// read that a lock is free, and both write their vote.
//
// A flock on one file protects the directory during each call, for tens of microseconds. It is
// never held for a whole lease, so neither a killed process nor a daemon that it started can
// extend a lease beyond its TTL. A process that is suspended during a call blocks the store; other
// calls then time out without effect.
//
// Calls are so short that per-key locks would gain little, and their files could not be removed
// while a process might be waiting for them.
//
// The store never removes the lock file. If something else does, the next holder of the flock
// detects that and reopens the file.

// The flock is polled, because a goroutine blocked in flock(2) cannot be canceled and would
// outlive its call. Only one goroutine per store polls; the others wait for mu.
const (
	minPoll = 50 * time.Microsecond
	maxPoll = 5 * time.Millisecond
)

// lockForCall locks the directory for one call. An error means that nothing was
// done.
func (d *directory) lockForCall(ctx context.Context, kind lockKind) (release func(), err error) {
	select {
	case d.mu <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for other calls of this process: %w", context.Cause(ctx))
	}
	defer func() {
		if err != nil {
			<-d.mu
		}
	}()
	if d.closed {
		return nil, os.ErrClosed
	}
	for range 3 {
		if err := d.pollLock(ctx, d.lock, kind); err != nil {
			return nil, fmt.Errorf("waiting for the lock file %s: %w", d.lock.Name(), err)
		}
		current, err := d.current()
		if err == nil && current {
			return func() { _ = d.tryLock(d.lock, unlocked); <-d.mu }, nil
		}
		if err == nil {
			err = d.openLock() // closes the old file, which releases its lock
		}
		if err != nil {
			_ = d.tryLock(d.lock, unlocked)
			return nil, err
		}
	}
	return nil, fmt.Errorf("the lock file %s keeps being replaced", d.lock.Name())
}

// current reports whether the open lock file and directory are still the ones at their paths. A
// directory that was moved must not be used alongside its replacement.
func (d *directory) current() (bool, error) {
	if there, err := os.Lstat(d.path); err != nil || !os.SameFile(there, d.opened) {
		return false, errReplaced
	}
	there, err := d.root.Lstat(lockName)
	return err == nil && os.SameFile(there, d.lockInfo), nil
}

// pollLock waits for the lock on f until ctx is canceled.
func (d *directory) pollLock(ctx context.Context, f *os.File, kind lockKind) error {
	for pause := minPoll; ; pause = min(2*pause, maxPoll) {
		if err := ctx.Err(); err != nil {
			return context.Cause(ctx)
		}
		if err := d.tryLock(f, kind); !errors.Is(err, errLocked) {
			return err
		}
		delay.Sleep(ctx, pause/2+rand.N(pause/2))
	}
}
