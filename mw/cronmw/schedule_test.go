package cronmw_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/mw/cronmw"
	"github.com/quorumlock/quorum/stores/memstore"
)

// runInZones runs a job on one machine for each time zone, from noon UTC on date.
func runInZones(t *testing.T, spec, date string, days time.Duration, zones ...string) *journal {
	log := new(journal)
	synctest.Test(t, func(t *testing.T) {
		start, _ := time.Parse(time.DateOnly, date)
		time.Sleep(time.Until(start.Add(12*time.Hour + time.Minute)))
		store := memstore.New("memory", memstore.WithClock(clock.Go()))
		for _, zone := range zones {
			location, err := time.LoadLocation(zone)
			if err != nil {
				t.Fatal(err)
			}
			locks, err := quorum.New(store, quorum.WithClock(clock.Go()))
			if err != nil {
				t.Fatal(err)
			}
			defer locks.Close(t.Context())
			scheduler := cron.New(cron.WithLocation(location))
			if _, err := cronmw.New(t.Context(), scheduler, locks, log).Add("job", spec, func(context.Context) error { log.ran(); return nil }); err != nil {
				t.Fatal(err)
			}
			scheduler.Start()
			defer func() { <-scheduler.Stop().Done() }()
		}
		synctest.Sleep(days * 24 * time.Hour)
	})
	return log
}

func TestJobKeepsItsScheduleWhenTheClocksChange(t *testing.T) {
	for _, eve := range []string{"2000-03-25", "2000-10-28"} {
		for spec, want := range map[string]int{"30 2 * * *": 1, "CRON_TZ=Europe/Berlin 30 2 * * *": 1, "30 * * * *": 24} {
			if log := runInZones(t, spec, eve, 1, "Europe/Berlin", "Europe/Paris"); len(log.runs) != want || len(log.errors) > 0 {
				t.Errorf("%q after %s: runs at %v, errors %v; want %d runs", spec, eve, log.runs, log.errors, want)
			}
		}
	}
}

func TestMachineInAnotherTimeZoneReportsAnErrorInsteadOfASecondRun(t *testing.T) {
	log := runInZones(t, "0 3 * * *", "2000-01-02", 3, "Europe/Berlin", "America/New_York")
	if len(log.runs) != 3 || len(log.errors) != 3 || !errors.Is(log.errors[0], ticks.ErrOtherZone) {
		t.Errorf("runs at %v, errors %v; want three of each", log.runs, log.errors)
	}
}

func TestTimeZonesDoNotMatterIfTheTicksAreTheSame(t *testing.T) {
	for spec, want := range map[string]int{"CRON_TZ=UTC 0 3 * * *": 1, "0 * * * *": 24, "@every 6h": 4} {
		if log := runInZones(t, spec, "2000-01-02", 1, "Europe/Berlin", "America/New_York"); len(log.runs) != want || len(log.errors) > 0 {
			t.Errorf("%q: runs at %v, errors %v; want %d runs", spec, log.runs, log.errors, want)
		}
	}
}
