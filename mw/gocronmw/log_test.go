package gocronmw_test

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/mw/gocronmw"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// errorLog collects the errors that are logged for the job "invoices".
type errorLog struct {
	slog.Handler
	mu   sync.Mutex
	errs []error
}

// captureErrors replaces the default logger until the test ends.
func captureErrors(t *testing.T) *errorLog {
	l := &errorLog{Handler: slog.DiscardHandler}
	previous, output, flags := slog.Default(), log.Writer(), log.Flags()
	slog.SetDefault(slog.New(l))
	t.Cleanup(func() {
		slog.SetDefault(previous)
		log.SetOutput(output) // SetDefault does not restore package log
		log.SetFlags(flags)
	})
	return l
}

func (l *errorLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelError }

func (l *errorLog) Handle(_ context.Context, r slog.Record) error {
	attrs := map[string]any{}
	for a := range r.Attrs {
		attrs[a.Key] = a.Value.Any()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err, ok := attrs["error"].(error); ok && attrs["key"] == "invoices" {
		l.errs = append(l.errs, err)
	}
	return nil
}

// volatileStore reports what a Redis server with its default configuration does.
type volatileStore struct{ *memstore.Store }

func (volatileStore) Volatile() (string, bool) { return "the server has no append-only file", true }

// Each case has a tick at 03:00, and no listener.
func TestTickThatCannotCompleteIsLogged(t *testing.T) {
	soak.Long(t)
	const daily = "0 3 * * *"
	for name, c := range map[string]struct {
		start func(f *fleet)
		want  error // nil if the error has no sentinel
	}{
		"volatile store": {func(f *fleet) {
			f.store = volatileStore{memstore.New("memory")}
			f.start(daily, f.job(time.Second))
		}, quorum.ErrUnsupported},
		"outage": {func(f *fleet) {
			f.spoil().Set(connectionRefused)
			f.start(daily, f.job(time.Second))
		}, quorum.ErrNoQuorum},
		"outage that interrupts the job and prevents its restart": {func(f *fleet) {
			store := f.spoil()
			f.start(daily, f.job(time.Hour))
			f.passUntil("01-01 03:01")
			store.Set(connectionRefused)
		}, quorum.ErrLost},
		"another time zone": {func(f *fleet) {
			f.startIn("Europe/Berlin", gocron.CronJob(daily, false), f.job(time.Second))
			f.start(daily, f.job(time.Second))
		}, ticks.ErrOtherZone},
		"key held until the next tick": {func(f *fleet) {
			if _, err := f.locker().Acquire(f.t.Context(), "invoices"); err != nil {
				f.t.Fatal(err)
			}
			f.start("0,1 3 * * *", f.job(time.Second))
			f.passUntil("01-01 03:01")
			forced, err := f.locker().Force(f.t.Context(), "invoices")
			if err != nil {
				f.t.Fatal(err)
			}
			_ = forced.Release(f.t.Context())
		}, quorum.ErrNotRun},
		"error of the job": {func(f *fleet) {
			f.start(daily, func(context.Context) error { return io.ErrUnexpectedEOF })
		}, io.ErrUnexpectedEOF},
		"disabled locker": {func(f *fleet) {
			f.startIn("UTC", gocron.CronJob(daily, false), f.job(time.Second), gocron.WithDisabledDistributedJobLocker(true))
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			logged := captureErrors(t)
			inFleet(t, func(t *testing.T, f *fleet) {
				f.passUntil("01-01 01:59")
				c.start(f)
				f.passUntil("01-01 04:00")
			})
			if len(logged.errs) != 1 || (c.want != nil && !errors.Is(logged.errs[0], c.want)) {
				t.Errorf("logged %v, want one error that matches %v", logged.errs, c.want)
			}
		})
	}
}

func TestTickThatAnotherMachineAbandonedIsLogged(t *testing.T) {
	logged := captureErrors(t)
	inFleet(t, func(t *testing.T, f *fleet) {
		f.passUntil("01-01 02:59")
		f.start("*/10 * * * *", f.job(time.Second))
		at := time.Now().Round(time.Hour)
		untilStopped, cancel := context.WithDeadline(t.Context(), at.Add(11*time.Minute))
		defer cancel()
		_ = mw.Tick(untilStopped, f.locker(), "invoices", at, at.Add(10*time.Minute), f.job(time.Hour))
		f.passUntil("01-01 03:15")
		f.wantCompleted(1)
	})
	if len(logged.errs) != 1 || !strings.Contains(logged.errs[0].Error(), "T03:00") {
		t.Errorf("logged %v, want one error for the tick of 03:00", logged.errs)
	}
}

func TestOrdinaryOutcomesAreNotLogged(t *testing.T) {
	const schedule = "0,10 3 * * *"
	for name, run := range map[string]func(f *fleet){
		"another machine completes the tick": func(f *fleet) {
			f.start(schedule, f.job(time.Minute))
			f.start(schedule, f.job(time.Minute))
		},
		"another machine is still running it at the next tick": func(f *fleet) {
			f.start(schedule, f.job(11*time.Minute))
			f.start(schedule, f.job(11*time.Minute))
		},
		"the holder and a standby shut down": func(f *fleet) {
			stopHolder := f.start(schedule, f.job(time.Hour))
			f.passUntil("01-01 03:01")
			stopStandby := f.start(schedule, f.job(time.Hour))
			synctest.Sleep(time.Minute)
			stopStandby()
			stopHolder()
		},
		"a machine shuts down during an outage": func(f *fleet) {
			f.spoil().Set(connectionRefused)
			stop := f.start(schedule, f.job(time.Second))
			f.passUntil("01-01 03:01")
			stop()
		},
		"a listener skips the run": func(f *fleet) {
			skip := gocron.BeforeJobRunsSkipIfBeforeFuncErrors(func(uuid.UUID, string) error { return errors.New("a holiday") })
			f.startIn("UTC", gocron.CronJob(schedule, false), f.job(time.Second), gocron.WithEventListeners(skip))
		},
	} {
		t.Run(name, func(t *testing.T) {
			logged := captureErrors(t)
			inFleet(t, func(t *testing.T, f *fleet) {
				f.passUntil("01-01 02:59")
				run(f)
				f.passUntil("01-01 03:30")
			})
			if len(logged.errs) > 0 {
				t.Errorf("logged %v, want no errors", logged.errs)
			}
		})
	}
}

func TestJobWithoutAFunctionIsRejected(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
		m := machines[0]
		if _, err := gocronmw.NewJob(m, m.locks, "invoices", gocron.CronJob("0 3 * * *", false), nil); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("NewJob = %v, want ErrInvalidOption", err)
		}
	})
}
