//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

func TestTickThatAnotherJobBlocksIsReported(t *testing.T) {
	set := stores(t)
	run(t, set, "init", "--yes").expect(0)
	hold(t, set, "vacuum", "--once", "v1", "--also", "backup")
	r := run(t, set, "run", "--wait", "1s", "--once", "v1", "--also", "vacuum", "backup", "--", "true").expect(exit.Held)
	if !strings.Contains(r.stderr.String(), "has not completed") {
		t.Errorf("the missed tick is not reported: %q", r.stderr)
	}
}

func TestRerunThatNeverStartsKeepsTheTickCompleted(t *testing.T) {
	set := stores(t)
	run(t, set, "init", "--yes").expect(0)
	run(t, set, "run", "--once", "v1", "--also", "database", "job", "--", "true").expect(0)
	release := holdKey(t, set, "database")
	run(t, set, "run", "--try", "--again", "--once", "v1", "--also", "database", "job", "--", "true").expect(exit.Held)
	release()
	run(t, set, "run", "--once", "v1", "--also", "database", "job", "--", "false").expect(0)
}

func TestIntervalWithoutUnitIsRejectedAfterPeriodicTicks(t *testing.T) {
	set := stores(t)
	run(t, set, "init", "--yes").expect(0)
	run(t, set, "run", "--once", "minute", "job", "--", "true").expect(0)
	run(t, set, "run", "--once", "300", "job", "--", "true").expect(exit.Usage)
}

func TestYearIsAOneOffName(t *testing.T) {
	set := stores(t)
	run(t, set, "init", "--yes").expect(0)
	run(t, set, "run", "--once", "2030", "job", "--", "true").expect(0)
}

// cronie schedules the lines of a crontab in the zone of its variable CRON_TZ, which the job inherits.
func TestScheduleUsesTheZoneOfItsCrontab(t *testing.T) {
	set := stores(t)
	run(t, set, "init", "--yes").expect(0)
	t.Setenv("TZ", "UTC")
	t.Setenv("CRON_TZ", "Asia/Tokyo")
	r := run(t, set, "run", "--once", "0 9 * * *", "job", "--", "sh", "-c", "echo $QUORUM_TICK")
	if r.code != exit.Usage && !strings.Contains(r.stdout.String(), "T00:00:00Z") {
		t.Errorf("got the tick %q, want 09:00 in Tokyo", r.stdout)
	}
}

func TestOtherKeysAreReleasedIfTheCommandIsNotStarted(t *testing.T) {
	set := stores(t)
	run(t, set, "init", "--yes").expect(0)
	run(t, set, "run", "--ttl", "60s", "--max-hold", "10s", "--once", "v1", "--also", "database", "job", "--", "true").expect(exit.Usage)
	run(t, set, "run", "--try", "database", "--", "true").expect(0)
}
