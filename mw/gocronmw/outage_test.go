package gocronmw_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/mw/gocronmw"
	"github.com/quorumlock/quorum/storetest"
)

var connectionRefused = storetest.Always(storetest.Fail(errors.New("connection refused")))

// spoil must be called before the first process starts.
func (f *fleet) spoil() *storetest.Spoiled {
	store := storetest.Spoil(f.store)
	f.t.Cleanup(func() { store.Close() })
	f.store = store
	return store
}

func TestProcessThatStartsInAnOutageBecomesAStandby(t *testing.T) {
	for _, outage := range []time.Duration{3 * time.Second, 40 * time.Second} {
		inFleet(t, func(t *testing.T, f *fleet) {
			store, job := f.spoil(), f.job(5*time.Minute)
			stopOld := f.start("0 3 * * *", job)
			f.passUntil("01-01 03:01")
			store.Set(connectionRefused)
			f.start("0 3 * * *", job)
			synctest.Sleep(outage)
			store.Set()
			synctest.Sleep(time.Minute)
			stopOld()
			synctest.Sleep(time.Hour)
			f.wantCompleted(1)
		})
	}
}

// The bubble fails if a goroutine is left when the schedulers and Lockers have been closed.
func TestUnresponsiveStoresDelayNeitherStartupNorShutdown(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.spoil().Set(storetest.Always(storetest.Hang()))
		began := time.Now()
		var stops []func()
		for range 10 {
			stops = append(stops, f.start("0 3 * * *", f.job(time.Second)))
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("adding ten jobs took %v of virtual time", took)
		}
		for _, stop := range stops {
			stop()
		}
	})
}

func TestTickWhoseHolderCrashesLateIsReported(t *testing.T) {
	for crash, want := range map[time.Duration]int{59*time.Minute + 45*time.Second: 1, 65 * time.Minute: 1, 2 * time.Hour: 0} {
		inFleet(t, func(t *testing.T, f *fleet) {
			shared := f.store
			link := f.spoil()
			f.passUntil("01-01 03:00")
			holder, at := f.locker(), time.Now().Truncate(time.Hour)
			ended := make(chan error)
			go func() { // ends with the job
				ended <- mw.Tick(t.Context(), holder, "invoices", at, at.Add(time.Hour), f.job(70*time.Minute))
			}()
			synctest.Sleep(time.Second)
			f.store = shared
			failures := make(chan error, 10)
			f.startIn("UTC", gocron.CronJob("0 * * * *", false), f.job(time.Second),
				gocron.WithEventListeners(gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { failures <- err })))
			synctest.Sleep(crash)
			link.Set(connectionRefused)
			<-ended
			f.passUntil("01-01 07:30")
			if got := len(failures); got != want || (want > 0 && !strings.Contains((<-failures).Error(), "T03:00")) {
				t.Errorf("crash after %v: %d errors, want %d for the tick of 03:00", crash, got, want)
			}
		})
	}
}

// The first run fails in an outage. The second acquires the lock while a listener delays the first.
func TestConcurrentRunsKeepTheirOwnLocks(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		store := f.spoil()
		s, err := gocron.NewScheduler()
		if err != nil {
			t.Fatal(err)
		}
		defer s.Shutdown()
		starting := make(chan struct{}, 2)
		job, err := gocronmw.NewJob(s, f.locker(), "invoices", gocron.CronJob("0 3 1 6 *", false), f.job(time.Minute),
			gocron.WithEventListeners(gocron.BeforeJobRuns(func(uuid.UUID, string) {
				starting <- struct{}{}
				time.Sleep(2 * time.Second)
			})))
		if err != nil {
			t.Fatal(err)
		}
		s.Start()
		store.Set(connectionRefused)
		first := job.RunNow()
		<-starting
		store.Set()
		synctest.Sleep(time.Second)
		if err := errors.Join(first, job.RunNow()); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(time.Hour)
		f.wantCompleted(1)
	})
}
