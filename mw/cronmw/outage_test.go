package cronmw_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/mw"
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
		synctest.Sleep(2 * time.Second) // the bubble fails if a goroutine is left after that
	})
}

func TestTickWhoseHolderCrashesLateIsReported(t *testing.T) {
	for crash, want := range map[time.Duration]int{59*time.Minute + 55*time.Second: 1, 65 * time.Minute: 1, 2 * time.Hour: 0} {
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
			f.start("0 * * * *", f.job(time.Second))
			synctest.Sleep(crash)
			link.Set(connectionRefused)
			<-ended
			f.passUntil("01-01 07:30")
			if len(f.errors) != want || (want > 0 && !strings.Contains(f.errors[0].Error(), "T03:00")) {
				t.Errorf("crash after %v: errors = %v, want %d for the tick of 03:00", crash, f.errors, want)
			}
		})
	}
}
