package gocronmw_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/mw/gocronmw"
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
			f.note()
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
	return f.startIn("UTC", gocron.CronJob(spec, false), fn)
}

func (f *fleet) startIn(zone string, schedule gocron.JobDefinition, fn func(context.Context) error, options ...gocron.JobOption) (stop func()) {
	location, err := time.LoadLocation(zone)
	if err != nil {
		f.t.Fatal(err)
	}
	s, err := gocron.NewScheduler(gocron.WithLocation(location), gocron.WithStopTimeout(time.Hour))
	if err != nil {
		f.t.Fatal(err)
	}
	if _, err := gocronmw.NewJob(s, f.locker(), "invoices", schedule, fn, options...); err != nil {
		f.t.Fatal(err)
	}
	s.Start()
	stop = sync.OnceFunc(func() {
		if err := s.Shutdown(); err != nil {
			f.t.Error(err)
		}
	})
	f.t.Cleanup(stop)
	return stop
}

func TestImmediateStartCountsAsThePreviousTick(t *testing.T) {
	three := gocron.NewAtTimes(gocron.NewAtTime(3, 0, 0))
	twice := gocron.NewAtTimes(gocron.NewAtTime(9, 0, 0), gocron.NewAtTime(3, 0, 0))
	for _, c := range []struct {
		name, zone  string
		schedule    gocron.JobDefinition
		start, want string
	}{
		{"monthly crontab", "UTC", gocron.CronJob("0 3 1 * *", false), "03-15 12:00", "03-01T03:00"},
		{"weekdays on Friday", "UTC", gocron.CronJob("0 3 * * 1-5", false), "01-07 12:00", "01-07T03:00"},
		{"weekdays on Thursday", "UTC", gocron.CronJob("0 3 * * 1-5", false), "01-06 04:00", "01-06T03:00"},
		{"crontab with a zone", "UTC", gocron.CronJob("CRON_TZ=Europe/Berlin 0 3 * * *", false), "10-28 12:00", "10-28T01:00"},
		{"crontab after a repeated time", "Europe/Berlin", gocron.CronJob("30 2 * * *", false), "10-29 12:00", "10-29T00:30"},
		{"monthly", "UTC", gocron.MonthlyJob(1, gocron.NewDaysOfTheMonth(1), three), "03-15 12:00", "03-01T03:00"},
		{"end of the month", "UTC", gocron.MonthlyJob(1, gocron.NewDaysOfTheMonth(-1), three), "03-15 12:00", "02-29T03:00"},
		{"quarterly", "UTC", gocron.MonthlyJob(3, gocron.NewDaysOfTheMonth(1), three), "03-15 12:00", "03-01T03:00"},
		{"every other week", "UTC", gocron.WeeklyJob(2, gocron.NewWeekdays(time.Sunday, time.Tuesday), three), "01-06 12:00", "01-04T03:00"},
		{"twice a day", "UTC", gocron.DailyJob(1, twice), "01-06 12:00", "01-06T09:00"},
		{"before the clocks go back", "Europe/Berlin", gocron.DailyJob(1, three), "10-27 12:00", "10-27T01:00"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				f.passUntil(c.start)
				for range 2 {
					f.startIn(c.zone, c.schedule, f.job(time.Second), gocron.WithStartAt(gocron.WithStartImmediately()))
					synctest.Sleep(time.Minute)
				}
				f.wantCompleted(1)
				ticks, err := f.locker().Ticks(t.Context(), "invoices")
				if want := []string{"2000-" + c.want + ":00Z"}; !slices.Equal(ticks, want) {
					t.Errorf("ticks = %v, %v; want %v", ticks, err, want)
				}
			})
		})
	}
}

// In Berlin, 02:30 occurs at 00:30 and at 01:30 UTC on 29 October.
func TestStartBetweenRepeatedTimesDoesNotRepeatTheJob(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		for _, start := range []string{"10-28 12:00", "10-29 01:00"} {
			f.passUntil(start)
			f.startIn("Europe/Berlin", gocron.CronJob("30 2 * * *", false), f.job(time.Second))
		}
		f.passUntil("10-29 12:00")
		f.wantCompleted(1)
	})
}

func TestDurationJobFiresAtTheBoundary(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.passUntil("01-01 00:40")
		f.startIn("UTC", gocron.DurationJob(time.Hour), f.job(time.Second))
		f.passUntil("01-01 02:30")
		checkRuns(t, &f.journal, 60, 120)
	})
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

func TestTickBetweenNewJobAndStartIsJoined(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.passUntil("01-01 02:59")
		stopOld := f.start("0 3 * * *", f.job(time.Hour))
		s, err := gocron.NewScheduler(gocron.WithLocation(time.UTC))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Shutdown()
		if _, err := gocronmw.NewJob(s, f.locker(), "invoices", gocron.CronJob("0 3 * * *", false), f.job(time.Hour)); err != nil {
			t.Fatal(err)
		}
		f.passUntil("01-01 03:01")
		s.Start()
		stopOld()
		f.passUntil("01-01 05:00")
		f.wantCompleted(1)
	})
}
