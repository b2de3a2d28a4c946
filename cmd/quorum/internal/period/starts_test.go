package period

import (
	"context"
	"errors"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// job is started as quorum run --once starts it, but at chosen times.
type job struct {
	t      *testing.T
	locks  *quorum.Locker
	once   string
	result error // of the command
}

func newJob(t *testing.T, once string) *job {
	return &job{t: t, locks: storetest.NewLocker(t, memstore.New("a")), once: once}
}

func (j *job) start(zone, now string, options ...quorum.Option) (ran bool, err error) {
	j.t.Helper()
	tick, err := TickAt(j.once, at(j.t, zone, now))
	if err != nil {
		j.t.Fatal(err)
	}
	err = j.locks.Once(ticks.WithStart(j.t.Context(), "job", tick.Start), "job", tick.Name, func(context.Context, *quorum.Lease) error {
		ran = true
		return j.result
	}, options...)
	return ran, err
}

func (j *job) mustRun(zone, now string, options ...quorum.Option) {
	j.t.Helper()
	if ran, err := j.start(zone, now, options...); !ran {
		j.t.Errorf("--once %q did not run at %s in %s; error: %v", j.once, now, zone, err)
	}
}

func TestRerunLateInAPeriodDoesNotSkipTheNext(t *testing.T) {
	j := newJob(t, "5m")
	j.mustRun("UTC", "2026-12-27T10:00:01Z")
	j.mustRun("UTC", "2026-12-27T10:04:35Z", quorum.Again())
	j.mustRun("UTC", "2026-12-27T10:05:01Z")
}

func TestRetryLateInAPeriodDoesNotSkipTheNext(t *testing.T) {
	j := newJob(t, "minute")
	j.result = errors.New("failed")
	j.mustRun("UTC", "2026-12-27T10:00:01Z")
	j.result = nil
	j.mustRun("UTC", "2026-12-27T10:00:55Z")
	j.mustRun("UTC", "2026-12-27T10:01:01Z")
}

func TestRerunFromAnotherZoneDoesNotStopTheScheduledRun(t *testing.T) {
	for _, once := range []string{"day", "0 3 * * *"} {
		j := newJob(t, once)
		j.mustRun("UTC", "2026-12-27T03:00:01Z")
		j.mustRun("America/New_York", "2026-12-27T15:00:00Z", quorum.Again())
		j.mustRun("UTC", "2026-12-28T03:00:01Z")
	}
}

func TestZonesThatAgreeOnlyAtTheNextTickDoNotBothRun(t *testing.T) {
	for once, starts := range map[string][2]string{
		"0 3 * * *": {"2026-10-24T03:00:01+01:00", "2026-10-24T03:00:01Z"},
		"0 3 1 * *": {"2026-10-01T03:00:01+01:00", "2026-10-01T03:00:01Z"},
	} {
		j := newJob(t, once)
		j.mustRun("Europe/London", starts[0])
		if ran, err := j.start("UTC", starts[1]); ran || !errors.Is(err, ticks.ErrOtherZone) {
			t.Errorf("%q: second run = %v, error %v; want an error about the time zone", once, ran, err)
		}
	}
}

func TestFurtherSchedulesAreNotTakenAsNames(t *testing.T) {
	for _, value := range []string{
		"daily@03:00", "day@3", "Mon 03:00", "Mon..Fri 03:00", "03:00 Europe/Berlin", "03:00+01:00", "3.30pm", "5m,", "5m;", "=5m",
		"5m # comment", "day # comment", "“day”", "‘5m’", "–quiet", "once-a-day", "twice-daily", "half-hourly", "rate(5 minutes)",
	} {
		if tick, err := TickAt(value, at(t, "UTC", "2026-12-27T03:00:00Z")); err == nil && tick.End.IsZero() {
			t.Errorf("%q is a one-off name", value)
		}
	}
}

func TestJobThatFailedOnBothSidesOfABoundaryRunsOnceNextTime(t *testing.T) {
	j := newJob(t, "day")
	j.result = errors.New("failed")
	j.mustRun("UTC", "2026-12-27T23:59:58Z")
	j.mustRun("UTC", "2026-12-28T00:00:02Z")
	j.result = nil
	j.mustRun("UTC", "2026-12-28T23:59:58Z")
	if ran, err := j.start("UTC", "2026-12-29T00:00:02Z"); ran || err != nil {
		t.Errorf("four seconds after a success, the job ran: %v, %v", ran, err)
	}
}
