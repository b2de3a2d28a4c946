package gocronmw_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/mw/gocronmw"
	"github.com/quorumlock/quorum/stores/memstore"
)

func TestDailyJobRunsOnceADayInAnyTimeZone(t *testing.T) {
	for name, c := range map[string]struct {
		crontab, eve string
		zones        []string
		zoneErrors   int32
	}{
		"clocks go forward": {"30 2 * * *", "2000-03-25", []string{"Europe/Berlin", "Europe/Paris"}, 0},
		"clocks go back":    {"30 2 * * *", "2000-10-28", []string{"Europe/Berlin", "Europe/Paris"}, 0},
		"different zones":   {"30 2 * * *", "2000-01-02", []string{"Europe/Berlin", "America/New_York"}, 2},
		"a shared zone":     {"CRON_TZ=UTC 30 2 * * *", "2000-01-02", []string{"Europe/Berlin", "America/New_York"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				eve, _ := time.Parse(time.DateOnly, c.eve)
				time.Sleep(time.Until(eve.Add(12 * time.Hour)))
				store := memstore.New("memory", memstore.WithClock(clock.Go()))
				var runs, zoneErrors atomic.Int32
				onError := gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) {
					if !errors.Is(err, ticks.ErrOtherZone) {
						t.Error(err)
					}
					zoneErrors.Add(1)
				})
				for _, zone := range c.zones {
					location, zoneErr := time.LoadLocation(zone)
					locks, lockerErr := quorum.New(store, quorum.WithClock(clock.Go()))
					scheduler, err := gocron.NewScheduler(gocron.WithLocation(location))
					if err := errors.Join(zoneErr, lockerErr, err); err != nil {
						t.Fatal(err)
					}
					defer locks.Close(t.Context())
					defer scheduler.Shutdown()
					job := func(context.Context) error { runs.Add(1); return nil }
					if _, err := gocronmw.NewJob(scheduler, locks, "job", gocron.CronJob(c.crontab, false), job, gocron.WithEventListeners(onError)); err != nil {
						t.Fatal(err)
					}
					scheduler.Start()
				}
				synctest.Sleep(48 * time.Hour)
				if runs.Load() != 2 || zoneErrors.Load() != c.zoneErrors {
					t.Errorf("%d runs and %d errors in two days, want 2 and %d", runs.Load(), zoneErrors.Load(), c.zoneErrors)
				}
			})
		})
	}
}
