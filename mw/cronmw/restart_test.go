package cronmw_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/mw/cronmw"
	"github.com/quorumlock/quorum/stores/memstore"
)

// fleet is a set of processes that share a store in virtual time, which starts on 2000-01-01.
type fleet struct {
	t     *testing.T
	store quorum.Store
	journal
}

func inFleet(t *testing.T, f func(t *testing.T, fleet *fleet)) {
	synctest.Test(t, func(t *testing.T) {
		f(t, &fleet{t: t, store: memstore.New("memory", memstore.WithClock(clock.Go()))})
	})
}

func (f *fleet) locker() *quorum.Locker {
	locks, err := quorum.New(f.store, quorum.WithClock(clock.Go()))
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { locks.Close(context.Background()) })
	return locks
}

// job returns a job that takes d, and is noted in the journal when it completes.
func (f *fleet) job(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			f.ran()
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// passUntil advances to a UTC time in 2000, plus a fraction of a second as on a real machine.
func (f *fleet) passUntil(when string) {
	at, err := time.Parse("2006-01-02 15:04", "2000-"+when)
	if err != nil {
		f.t.Fatal(err)
	}
	synctest.Sleep(time.Until(at) + 123*time.Millisecond)
}

func (f *fleet) wantCompleted(n int) {
	f.t.Helper()
	if len(f.runs) != n {
		f.t.Errorf("the job completed at %v, want %d times", f.runs, n)
	}
}

func TestRollingDeploymentCompletesTheTick(t *testing.T) {
	for _, spec := range []string{"0 3 * * *", "0 3 1 * *", "@every 3h"} {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.passUntil("01-01 02:00")
			job := f.job(10 * time.Minute)
			old := []func(){f.start(spec, job), f.start(spec, job)}
			f.passUntil("01-01 03:02")
			for _, stop := range old {
				f.start(spec, job)
				stop()
				synctest.Sleep(30 * time.Second)
			}
			f.passUntil("01-01 05:00")
			f.wantCompleted(1)
		})
	}
}

func TestNewProcessDoesNotCatchUp(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.passUntil("01-01 04:00")
		f.start("0 3 * * *", f.job(time.Second))
		if err := f.locker().Do(t.Context(), "invoices", func(context.Context, *quorum.Lease) error {
			f.start("0 3 * * *", f.job(time.Second))
			synctest.Sleep(time.Minute)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(time.Hour)
		f.wantCompleted(0)
	})
}

func TestShutdownLetsAJobFinishUnderItsLease(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		job := func(ctx context.Context) error { return f.job(10 * time.Minute)(mw.Lease(ctx).Context()) }
		stopHolder := f.start("0 3 * * *", job)
		f.passUntil("01-01 03:01")
		stopStandby := f.start("0 3 * * *", job)
		synctest.Sleep(time.Minute)
		stopStandby()
		f.wantCompleted(0)
		stopHolder()
		f.wantCompleted(1)
		if ticks, err := f.locker().Ticks(t.Context(), "invoices"); len(ticks) != 1 {
			t.Errorf("recorded ticks = %v, %v; want one", ticks, err)
		}
	})
}

func TestLongIntervalSurvivesFrequentRestarts(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.passUntil("01-01 01:00")
		for range 30 {
			stop := f.start("@every 24h", f.job(time.Second))
			synctest.Sleep(20 * time.Hour)
			stop()
		}
		f.wantCompleted(25)
	})
}

// start starts a process and returns the function that shuts it down.
func (f *fleet) start(spec string, fn func(context.Context) error) (stop func()) {
	_, _, stop = f.startScheduler(spec, fn)
	return stop
}

func (f *fleet) startScheduler(spec string, fn func(context.Context) error) (*cron.Cron, cron.EntryID, func()) {
	ctx, cancel := context.WithCancel(context.Background())
	c := cron.New(cron.WithLocation(time.UTC))
	id, err := cronmw.New(ctx, c, f.locker(), f).Add("invoices", spec, fn)
	if err != nil {
		f.t.Fatal(err)
	}
	c.Start()
	stop := func() { cancel(); <-c.Stop().Done() }
	f.t.Cleanup(stop)
	return c, id, stop
}

func TestRemovedJobDoesNotStart(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		stopHolder := f.start("0 3 * * *", f.job(time.Hour))
		f.passUntil("01-01 03:01")
		c, id, _ := f.startScheduler("0 3 * * *", f.job(time.Second))
		synctest.Sleep(time.Minute)
		c.Remove(id)
		stopHolder()
		synctest.Sleep(time.Hour)
		f.wantCompleted(0)
		if entries := c.Entries(); len(entries) > 0 || len(f.errors) != 1 {
			t.Errorf("entries = %v, errors = %v; want no entry, and only the holder's error", entries, f.errors)
		}
	})
}

func TestEveryTickRunsOrIsReported(t *testing.T) {
	for _, length := range []time.Duration{90 * time.Second, 115 * time.Second, 150 * time.Second} {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.start("* * * * *", f.job(length))
			f.passUntil("01-01 00:15")
			completed, err := f.locker().Ticks(t.Context(), "invoices")
			if err != nil {
				t.Fatal(err)
			}
			for minute := 1; minute <= 10; minute++ {
				tick := time.Date(2000, 1, 1, 0, minute, 0, 0, time.UTC).Format(time.RFC3339)
				reported := slices.ContainsFunc(f.errors, func(err error) bool { return strings.Contains(err.Error(), "ran it for "+tick) })
				if reported == slices.Contains(completed, tick) {
					t.Errorf("job of %v: tick %s: reported = %v, completed ticks = %v", length, tick, reported, completed)
				}
			}
		})
	}
}

// The old machine's clock is three seconds behind, so the lock is still free when the new one starts.
func TestProcessThatStartsBeforeTheHolderBecomesAStandby(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.passUntil("01-01 03:00")
		at := time.Now().Truncate(time.Hour)
		f.start("0 3 * * *", f.job(time.Minute))
		synctest.Sleep(3 * time.Second)
		untilStopped, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := mw.Tick(untilStopped, f.locker(), "invoices", at, at.Add(24*time.Hour), f.job(time.Minute)); err == nil {
			t.Error("the old machine was not interrupted")
		}
		synctest.Sleep(time.Hour)
		f.wantCompleted(1)
	})
}

func TestTickBetweenAddAndStartIsJoined(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.passUntil("01-01 02:59")
		stopOld := f.start("0 3 * * *", f.job(time.Hour))
		c := cron.New(cron.WithLocation(time.UTC))
		if _, err := cronmw.New(t.Context(), c, f.locker(), f).Add("invoices", "0 3 * * *", f.job(time.Hour)); err != nil {
			t.Fatal(err)
		}
		f.passUntil("01-01 03:01")
		c.Start()
		defer c.Stop()
		stopOld()
		f.passUntil("01-01 05:00")
		f.wantCompleted(1)
	})
}
