package mw

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
)

// RunningTick returns the scheduled time of the tick that some machine is running with [Tick], or
// the zero time if there is none. A process that starts between two ticks can pass the result to
// [CompleteTick] to become a standby, after checking that it is the current tick of its schedule.
//
// It takes one read; see [quorum.Locker.Lookup]. The lock is briefly free during a takeover, so
// repeat the call for 15 seconds after the start, or after the end of an outage.
//
// If the holder of key names no tick, RunningTick returns the time at which it
// acquired the lock, rounded to a minute.
func RunningTick(ctx context.Context, locks *quorum.Locker, key string) (time.Time, error) {
	usage, err := locks.Lookup(ctx, key)
	if len(usage.Holders) == 0 {
		return time.Time{}, err
	}
	if at, named := tickOf(usage.Holders[0]); named {
		return at, nil
	}
	return usage.Holders[0].Since.Round(time.Minute), nil
}

// tickOf returns the tick that [quorum.LabelTick] put in a holder's label. It is the zero time
// if the tick is not a time.
func tickOf(h quorum.Holder) (at time.Time, named bool) {
	parts := strings.Split(h.Label, " [tick ")
	if len(parts) == 1 {
		return at, false
	}
	name, _, _ := strings.Cut(parts[len(parts)-1], "]")
	at, _ = time.Parse(time.RFC3339Nano, name)
	return at, true
}

// clockError is the tolerated clock skew between machines.
const clockError = 10 * time.Second

// isRunning reports whether h runs the tick scheduled for at. A holder that names no tick counts
// if it acquired the lock between at and until.
func isRunning(h quorum.Holder, at, until time.Time) bool {
	if tick, named := tickOf(h); named {
		return tick.Equal(at)
	}
	earliest := at.Add(-min(until.Sub(at)/10, clockError))
	return !h.Since.Before(earliest) && h.Since.Before(until)
}

// explainHeld returns the result of a tick whose wait ended with held. It reads the holder before
// the history, because a holder records its tick before it releases the lock.
func explainHeld(ctx context.Context, locks *quorum.Locker, key string, at, until time.Time, held error) error {
	usage, lookupErr := locks.Lookup(ctx, key)
	if len(usage.Holders) > 0 && isRunning(usage.Holders[0], at, until) {
		return held
	}
	tick := tickName(at)
	completed, historyErr := locks.Ticks(ctx, key)
	if slices.Contains(completed, tick) {
		return nil
	}
	if err := cmp.Or(lookupErr, historyErr); err != nil {
		return fmt.Errorf("%w: cannot tell whether another machine ran %q for %s: %w", quorum.ErrNotRun, key, tick, err)
	}
	// held is not wrapped, because schedulers do not report ErrHeld as an error.
	return fmt.Errorf("%w: %q was locked for another run until the next tick, so no machine ran it for %s to completion: %v", quorum.ErrNotRun, key, tick, held)
}
