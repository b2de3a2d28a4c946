package mw

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
)

// outageLimit is how long a tick waits for unavailable stores. It allows for the quarantine after
// data loss, which lasts for MaxTTL, one minute by default.
const outageLimit = 5 * time.Minute

// Tick runs one tick of a shared schedule on a single machine, and on another if it fails there.
// Packages cronmw and gocronmw use it; call it directly for other schedulers.
//
// at must be the scheduled time rather than the current time, so that machines agree on the tick
// despite clock skew. Tick returns nil if fn succeeds or has already succeeded on any machine; see
// [quorum.Locker.Once].
//
// While the job runs elsewhere, Tick waits to take over. At until, typically the time of the next
// tick, it returns an error matching [quorum.ErrNotRun] and [quorum.ErrHeld]. If the holder is
// still running an earlier tick, no machine ran this one, and the error matches only ErrNotRun.
// During an outage Tick retries for up to five minutes and then returns [quorum.ErrNoQuorum].
//
// The context passed to fn is canceled with ctx or when the lock is lost. [Lease] returns its lease.
func Tick(ctx context.Context, locks *quorum.Locker, key string, at, until time.Time, fn func(context.Context) error) error {
	if fn == nil {
		return fmt.Errorf("%w: %w: the job %q has no function", quorum.ErrNotRun, quorum.ErrInvalidOption, key)
	}
	tick := at.UTC().Format(time.RFC3339Nano)
	for {
		wait := min(max(time.Until(until), 0), outageLimit)
		err := locks.Once(ctx, key, tick, func(ctx context.Context, lease *quorum.Lease) error {
			return fn(contextWithLease(ctx, lease))
		}, quorum.Wait(wait))
		elsewhere := errors.Is(err, quorum.ErrNotRun) && errors.Is(err, quorum.ErrHeld)
		switch {
		case !elsewhere || ctx.Err() != nil:
			return err
		case !time.Now().Before(until):
			if holder := earlierHolder(ctx, locks, key, at.Add(-min(until.Sub(at)/10, clockError))); holder != "" {
				return fmt.Errorf("%w: %q is still running for an earlier tick, so no machine ran it for %s: %s", quorum.ErrNotRun, key, tick, holder)
			}
			return err
		}
	}
}

// clockError is the tolerated clock skew between machines.
const clockError = 10 * time.Second

// earlierHolder describes the holder of key if it acquired the lock before the given time, and
// otherwise returns "".
func earlierHolder(ctx context.Context, locks *quorum.Locker, key string, before time.Time) string {
	found, err := locks.Inspect(ctx, key)
	if err != nil || found.Verdict != quorum.VerdictHeld {
		return ""
	}
	for _, store := range found.Stores {
		for _, h := range store.State.Holders {
			if h.Owner == found.Owner && h.Since.Before(before) {
				return "held by " + h.Label
			}
		}
	}
	return ""
}
