package mw

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/ticks"
)

// outageLimit is how long a tick waits for unavailable stores. It allows for the quarantine after
// data loss, which lasts for MaxTTL, one minute by default.
const outageLimit = 5 * time.Minute

// Tick runs one tick of a shared schedule on a single machine, and on another if it fails there.
// It calls fn at most once; see [CompleteTick]. The label of the holder names the tick.
//
// at must be the scheduled time rather than the current time, so that machines agree on the tick
// despite clock skew. Tick returns nil if fn succeeds or has already succeeded on any machine; see
// [quorum.Locker.Once].
//
// While the job runs elsewhere, Tick waits to take over. At until, typically the time of the next
// tick, it returns an error matching [quorum.ErrNotRun] and [quorum.ErrHeld]. It first reads the
// holder and the job's history. If the holder is not running this tick, the tick was skipped, and
// the error does not match ErrHeld. Tick retries for up to five minutes from the start of an outage,
// and then returns [quorum.ErrNoQuorum].
//
// The context passed to fn is canceled with ctx or when the lock is lost. [Lease] returns its lease.
// To let a running job finish after ctx is canceled, use the lease's context in fn.
func Tick(ctx context.Context, locks *quorum.Locker, key string, at, until time.Time, fn func(context.Context) error) error {
	if fn == nil {
		return fmt.Errorf("%w: %w: the job %q has no function", quorum.ErrNotRun, quorum.ErrInvalidOption, key)
	}
	run := func(ctx context.Context, lease *quorum.Lease) error { return fn(contextWithLease(ctx, lease)) }
	tick := tickName(at)
	err := locks.Once(withOutageLimit(ctx, key), key, tick, run, quorum.Wait(time.Until(until)), quorum.LabelTick(tick))
	heldToTheEnd := errors.Is(err, quorum.ErrNotRun) && errors.Is(err, quorum.ErrHeld) && !time.Now().Before(until)
	if heldToTheEnd && ctx.Err() == nil {
		return explainHeld(ctx, locks, key, at, until, err)
	}
	return err
}

// withOutageLimit leaves a nil context for Once to reject.
func withOutageLimit(ctx context.Context, key string) context.Context {
	if ctx == nil {
		return nil
	}
	return ticks.WithOutageLimit(ctx, key, outageLimit)
}

// CompleteTick is like [Tick], but if fn fails after a fault has cost it the lock, this machine
// becomes a standby again and may call fn again. The tick therefore completes after an outage even
// if there is no other machine. Packages cronmw and gocronmw use it; call it for other schedulers.
func CompleteTick(ctx context.Context, locks *quorum.Locker, key string, at, until time.Time, fn func(context.Context) error) error {
	if fn == nil {
		return Tick(ctx, locks, key, at, until, nil)
	}
	var previous error
	for {
		interrupted := false
		err := Tick(ctx, locks, key, at, until, func(ctx context.Context) error {
			err := fn(ctx)
			interrupted = err != nil && isLostToFault(quorum.Held(ctx, key))
			return err
		})
		if previous != nil && errors.Is(err, quorum.ErrNotRun) {
			// err is not wrapped, because fn did run.
			return fmt.Errorf("%w; the job was not restarted: %v", previous, err)
		}
		if !interrupted || ctx.Err() != nil || !time.Now().Before(until) {
			return err
		}
		previous = err
	}
}

// isLostToFault reports whether a lease ended for a reason that nobody intended, unlike Force or MaxHold.
func isLostToFault(err error) bool {
	lost, ok := errors.AsType[*quorum.LostError](err)
	return ok && (lost.Reason == quorum.LostExpired || lost.Reason == quorum.LostQuorum || lost.Reason == quorum.LostTakenOver)
}

func tickName(at time.Time) string { return at.UTC().Format(time.RFC3339Nano) }
