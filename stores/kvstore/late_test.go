package kvstore_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/kvstore"
)

func TestAcquisitionSendsNoWriteThatConflictsWouldInterrupt(t *testing.T) {
	for name, c := range map[string]struct {
		losses []time.Duration
		want   quorum.Outcome
	}{
		"no time for a third slow write": {[]time.Duration{400 * ms, 400 * ms, 400 * ms}, quorum.OutcomeUndelivered},
		"time for a third slow write":    {[]time.Duration{300 * ms, 300 * ms}, quorum.OutcomeGranted},
		"only the first write was slow":  {[]time.Duration{800 * ms, ms}, quorum.OutcomeGranted},
		"only the second write was slow": {[]time.Duration{ms, 800 * ms}, quorum.OutcomeGranted},
	} {
		synctest.Test(t, func(t *testing.T) {
			store, d := losingClient(t)
			d.losses = c.losses
			_, err := store.Acquire(t.Context(), readLock("k"))
			if got := quorum.OutcomeOf(err); got != c.want || (err != nil && !errors.Is(err, context.DeadlineExceeded)) {
				t.Errorf("%s: the outcome is %v, want %v: %v", name, got, c.want, err)
			}
		})
	}
}

func TestReleaseKeepsTryingAfterSlowConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, d := losingClient(t)
		r := readLock("k")
		_, err := store.Acquire(t.Context(), r)
		check(t, err)
		d.losses = []time.Duration{400 * ms, 400 * ms}
		check(t, store.Release(t.Context(), r))
	})
}

func TestHeldLockIsReportedAfterSlowConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, d := losingClient(t)
		d.losses = []time.Duration{400 * ms, 400 * ms}
		winner := open(t, "a", d.Driver, kvstore.Config{Clock: clock.Go()})
		time.AfterFunc(600*ms, func() { // exits without blocking
			if _, err := winner.Acquire(t.Context(), request("k")); err != nil {
				t.Error(err)
			}
		})
		if _, err := store.Acquire(t.Context(), readLock("k")); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("Acquire = %v, want ErrHeld", err)
		}
	})
}
