package gocronmw_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/mw/gocronmw"
	"github.com/quorumlock/quorum/stores/memstore"
)

func TestScheduleWithItsOwnZoneCanChangeOnAnyMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New("memory", memstore.WithClock(clock.Go()))
		var runs atomic.Int32
		onError := gocron.WithEventListeners(gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { t.Error(err) }))
		deploy := func(zone, crontab string) {
			location, zoneErr := time.LoadLocation(zone)
			locks, lockerErr := quorum.New(store, quorum.WithClock(clock.Go()))
			scheduler, err := gocron.NewScheduler(gocron.WithLocation(location))
			if err := errors.Join(zoneErr, lockerErr, err); err != nil {
				t.Fatal(err)
			}
			defer locks.Close(t.Context())
			defer scheduler.Shutdown()
			job := func(context.Context) error { runs.Add(1); return nil }
			if _, err := gocronmw.NewJob(scheduler, locks, "job", gocron.CronJob(crontab, false), job, onError); err != nil {
				t.Fatal(err)
			}
			scheduler.Start()
			synctest.Sleep(3 * time.Hour)
		}
		deploy("Europe/Berlin", "CRON_TZ=UTC 30 2 * * *")
		deploy("America/New_York", "CRON_TZ=UTC 30 * * * *")
		if runs.Load() != 4 {
			t.Errorf("%d runs, want 4", runs.Load())
		}
	})
}
