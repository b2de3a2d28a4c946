package period

import (
	"errors"
	"testing"
)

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

// The crontab has CRON_TZ=Europe/London and the schedule 30 0 * * *.
func TestDayUsesTheZoneOfItsCrontab(t *testing.T) {
	t.Setenv("CRON_TZ", "Europe/London")
	j := newJob(t, "day")
	j.mustRun("UTC", "2026-03-29T00:30:00Z")
	j.mustRun("UTC", "2026-03-30T00:30:00+01:00")
}

func TestVersionsAndDigestsAreOneOffNames(t *testing.T) {
	for _, name := range []string{"shop@2.7.0", "shop@sha256:9f86d081884c7d65"} {
		if tick, err := TickAt(name, at(t, "UTC", "2026-12-27T03:00:00Z")); err != nil || tick.Name != name {
			t.Errorf("%q gives the tick %q, %v", name, tick.Name, err)
		}
	}
}
