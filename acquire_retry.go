package quorum

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// retry is a reason to start an acquisition again with a new lease.
type retry uint8

const (
	retryNone retry = iota
	// retryRecovered follows an attempt that may not wait, if quarantines that may have elapsed kept
	// too many stores from voting. Otherwise a nightly job would run into them every night.
	retryRecovered
	// retryReleased follows an attempt that may not wait, if the Locker has released the lock or abandoned
	// an attempt, and stores that had not acknowledged that reported it as held; see awaitReleases.
	retryReleased
	// retryMoved follows an attempt that a membership change may have interrupted; see onCurrentSet.
	retryMoved
)

// A waiter that is rejected and cannot read the stage of a change tries again after stagePause.
const stagePause = 500 * time.Millisecond

// acquisition is one call of Acquire, which uses a new lease for each retry.
type acquisition struct {
	locker *Locker
	key    string
	begin  clock.Instant
	wait   time.Duration // the limit of the whole call

	blockedAt clock.Instant // of the first retryReleased

	ctx     context.Context // the caller's
	waitCtx context.Context // also ends with wait. It bounds the time between leases, which observe the limit themselves.

	// These describe the latest lease.
	backend      *backend
	settings     *settings
	pending      *pendingAcquire
	lease        *Lease
	err          error
	interruption error // replaces err if a membership change may have caused it
	overtime     bool  // it began after wait had elapsed, because of a move
}

// acquire acquires the lock on the set that the stores serve.
func (l *Locker) acquire(ctx context.Context, key string, s *settings) (*Lease, error) {
	a := acquisition{
		locker: l, key: key, begin: s.clock.Now(), wait: s.wait, ctx: ctx, waitCtx: ctx,
		settings: s, pending: &pendingAcquire{mayRepeat: s.wait == 0 || s.failOnOutage},
	}
	if s.wait > 0 && l.change.Load() != nil {
		var cancel context.CancelFunc
		a.waitCtx, cancel = context.WithTimeout(ctx, s.wait)
		defer cancel()
	}
	for again := true; again; {
		a.interruption = l.onCurrentSet(a.waitCtx, a.runOn)
		again = a.prepareRetry()
	}
	err := a.finalError()
	if a.pending.failed != nil { // otherwise the lease has reported its own failure
		a.pending.failed.reportFailure(err)
	}
	return a.lease, err
}

// runOn runs one lease on a set. It returns an error only if a membership change may have
// interrupted the lease.
func (a *acquisition) runOn(b *backend) (interruption error) {
	if p := a.pending; p.retry != retryNone {
		a.settings = a.settings.forRetry(p, a.wait, a.settings.clock.Now().Sub(a.begin))
		a.pending = &pendingAcquire{mayRepeat: p.mayRepeat && p.retry != retryRecovered, place: p.place}
		a.pending.mark, a.pending.awaitedReleases = p.mark, p.retry == retryReleased && b == a.backend
	}
	a.backend = b
	a.settings = a.settings.limitTTL(b.ttlLimit())
	previous := a.err
	a.lease, a.err = b.acquireOnce(a.ctx, a.key, a.settings, a.pending)
	if a.pending.undecided && errors.Is(previous, ErrHeld) { // the previous lease has the latest result
		a.err = withEndCause(previous, context.DeadlineExceeded)
	}
	return a.pending.interruption
}

// prepareRetry reports whether there is a reason to run another lease, and does what must precede it.
func (a *acquisition) prepareRetry() bool {
	switch {
	case a.pending.retry == retryRecovered:
		a.backend.quarantine.EndNow(a.ctx)
		return true
	case a.pending.retry == retryReleased:
		return a.awaitReleases()
	case a.interruption == nil:
		return false
	}
	if a.waitsForStage() {
		if paused := delay.Sleep(a.waitCtx, stagePause); paused {
			return true
		}
	}
	// A move is not an outage, so a Wait that elapsed during it gets a final attempt.
	moved := a.locker.backend() != a.backend
	if a.waitElapsed() && moved && !a.overtime {
		a.overtime = true
		return true
	}
	return false
}

// waitsForStage reports whether the latest lease could not tell the stage of a membership change,
// and the caller waits out such an outage.
func (a *acquisition) waitsForStage() bool {
	return errors.Is(a.interruption, errStageUnknown) && a.settings.wait != 0 && !a.settings.failOnOutage
}

// waitElapsed reports whether the limit has elapsed during a membership change while the caller's
// context is still live.
func (a *acquisition) waitElapsed() bool { return a.waitCtx.Err() != nil && a.ctx.Err() == nil }

// finalError returns the error of the whole call, or nil if the latest lease holds the lock.
func (a *acquisition) finalError() error {
	var err error
	switch {
	case a.interruption == nil:
		err = a.err
	case a.waitElapsed(): // while the stage was being read
		err = withReasons(a.interruption, func(e *OpError) { e.reasons = []error{ErrNoQuorum, errStageUnknown, a.waitCtx.Err()} })
	case a.waitsForStage(): // until the caller's context ended
		err = withEndCause(a.interruption, a.waitCtx.Err())
	default:
		err = a.interruption
	}
	beganAfterLimit := a.wait > 0 && a.settings.wait == 0
	if err != nil && beganAfterLimit {
		return withEndCause(err, context.DeadlineExceeded)
	}
	return err
}

// forRetry returns the settings for the next lease of an acquisition. wait is its original limit.
func (s *settings) forRetry(previous *pendingAcquire, wait, elapsed time.Duration) *settings {
	next := *s
	next.leaseConfig = nil
	if wait > 0 {
		next.wait = max(wait-elapsed, 0)
	}
	if previous.blocked.own != 0 { // a leftover vote must not arbitrate
		next.order = AllAtOnce
	}
	return &next
}
