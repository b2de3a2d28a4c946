package quorum

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// retry is a reason to start an acquisition again with a new lease.
type retry uint8

const (
	retryNone retry = iota
	// retryRecovered follows an attempt that may not wait, if quarantines that may have elapsed kept
	// too many stores from voting. Otherwise a nightly job would run into them every night.
	retryRecovered
	// retryAllStores follows an attempt that may not wait, if this process has just released the lock
	// and slow stores still report it as held.
	retryAllStores
	// retryMoved follows an attempt that a membership change may have interrupted; see onCurrentSet.
	retryMoved
)

// A waiter that is rejected and cannot read the stage of a change tries again after stagePause.
const stagePause = 500 * time.Millisecond

// acquisition is one call of Acquire, which uses a new lease for each retry.
type acquisition struct {
	key      string
	settings *settings       // of the latest lease
	pending  *pendingAcquire // of the latest lease
	begin    clock.Instant
	wait     time.Duration // the limit of the whole call

	lease *Lease // the result of the latest lease
	err   error
}

// acquire acquires the lock on the set that the stores serve.
func (l *Locker) acquire(ctx context.Context, key string, s *settings) (*Lease, error) {
	a := acquisition{key: key, settings: s, pending: &pendingAcquire{mayRepeat: s.wait == 0 || s.failOnOutage}, begin: s.clock.Now(), wait: s.wait}
	limited := ctx // bounds the time between leases, which observe the limit themselves
	if s.wait > 0 && l.change.Load() != nil {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, s.wait)
		defer cancel()
	}
	var interruption error
	var last *backend
	for {
		interruption = l.onCurrentSet(limited, func(b *backend) error { last = b; return a.runOn(ctx, b) })
		if !errors.Is(interruption, errStageUnknown) || a.settings.wait == 0 || s.failOnOutage {
			break
		}
		if !sleep(limited, stagePause) {
			interruption = withEndCause(interruption, limited.Err())
			break
		}
	}
	if interruption != nil && limited.Err() != nil && ctx.Err() == nil && l.backend() != last {
		interruption = a.runOn(ctx, l.backend()) // a move is not an outage, so a Wait that elapsed during it gets a final attempt
	}
	if interruption != nil && limited.Err() != nil && ctx.Err() == nil { // Wait elapsed while the stage was being read
		interruption = withReasons(interruption, func(e *OpError) { e.reasons = []error{ErrNoQuorum, errStageUnknown, limited.Err()} })
	}
	if interruption != nil {
		a.err = interruption
		a.pending.failed.reportFailure(a.err)
	}
	if a.err != nil && a.wait > 0 && a.settings.wait == 0 { // the last lease began when the limit had elapsed
		a.err = withEndCause(a.err, context.DeadlineExceeded)
	}
	return a.lease, a.err
}

// runOn continues the acquisition on one set. It returns an error only if a membership change may
// have interrupted it; any other result is final.
func (a *acquisition) runOn(ctx context.Context, b *backend) (interruption error) {
	for {
		if p := a.pending; p.retry != retryNone {
			a.settings = a.settings.forRetry(p.retry, a.wait, a.settings.clock.Now().Sub(a.begin))
			a.pending = &pendingAcquire{mayRepeat: p.mayRepeat && p.retry == retryMoved, place: p.place}
		}
		a.settings = a.settings.limitTTL(b.ttlLimit())
		previous := a.err
		a.lease, a.err = b.acquireOnce(ctx, a.key, a.settings, a.pending)
		if a.pending.undecided && errors.Is(previous, ErrHeld) { // the previous lease has the latest result
			a.err = withEndCause(previous, context.DeadlineExceeded)
		}
		switch a.pending.retry {
		case retryNone, retryMoved:
			return a.pending.interruption
		case retryRecovered:
			b.quarantine.EndNow(ctx)
		}
	}
}

// forRetry returns the settings for the next lease of an acquisition. wait is its original limit.
func (s *settings) forRetry(reason retry, wait, elapsed time.Duration) *settings {
	next := *s
	if next.leaseConfig = nil; wait > 0 {
		next.wait = max(wait-elapsed, 0)
	}
	if reason == retryAllStores {
		next.order = AllAtOnce
	}
	return &next
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
