package lockvalue

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// Report is the state of the values of a set's stores.
type Report struct {
	Errs      []error   // by store: why it cannot serve values
	Restoring []bool    // by store: values are still being copied to it
	LostAt    time.Time // the latest possible loss; see [Health]
	WasUsed   bool      // a loss was detected in a set that showed earlier use
}

// Inspect probes the given stores. If one is incomplete, it starts the recovery and waits for it
// for at most wait.
func (w *Worker) Inspect(ctx context.Context, stores []int, wait time.Duration) Report {
	n := len(w.set.Stores)
	r := Report{Errs: make([]error, n), Restoring: make([]bool, n)}
	incomplete := r.probe(ctx, w.set.Stores, stores)
	if len(incomplete) == 0 {
		return r
	}
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	// A single store has no source to copy from. Without user values, it has nothing to report either. With them,
	// Restore must still run, to record that they may be stale.
	if n == 1 && w.set.listsNone(limited, w.set.survey(limited), isUserKey) {
		return r
	}
	restoreErr := w.Restore(limited)
	timedOut := limited.Err() != nil
	blocked := timedOut && w.set.blocked.Load()                // the attempt is only waiting for hung stores again
	for _, i := range r.probe(ctx, w.set.Stores, incomplete) { // the stores that are still incomplete
		switch {
		case blocked:
			r.Errs[i] = ErrBlocked
		case timedOut:
			r.Errs[i], r.Restoring[i] = ErrIncomplete, true
		default:
			r.Errs[i] = cmp.Or(restoreErr, ErrIncomplete)
		}
	}
	return r
}

// probe probes the given stores, records failures and losses, and returns the stores that are
// incomplete.
func (r *Report) probe(ctx context.Context, all []Store, stores []int) (incomplete []int) {
	health, errs := make([]Health, len(all)), make([]error, len(all))
	var wg sync.WaitGroup
	for _, i := range stores {
		wg.Go(func() { health[i], errs[i] = Probe(ctx, all[i]) })
	}
	wg.Wait()
	for _, i := range stores {
		switch {
		case errors.Is(errs[i], ErrUnsupported): // the store is set up for plain locks only
		case errs[i] != nil:
			r.Errs[i] = errs[i]
		case !health[i].Complete:
			incomplete = append(incomplete, i)
		}
		// A set that was found empty may have lost everything or be new, so EmptyAt is a possible loss but no proof of use.
		r.LostAt = slices.MaxFunc([]time.Time{r.LostAt, health[i].LostAt, health[i].EmptyAt}, time.Time.Compare)
		r.WasUsed = r.WasUsed || !health[i].LostAt.IsZero()
	}
	return incomplete
}
