package cronmw_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/mw/cronmw"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// journal is a cron.Logger that also records when a job ran.
type journal struct {
	mu     sync.Mutex
	runs   []time.Time
	errors []error
}

func (j *journal) Info(string, ...any) {}

func (j *journal) Error(err error, _ string, _ ...any) {
	j.note(func() { j.errors = append(j.errors, err) })
}

func (j *journal) ran() { j.note(func() { j.runs = append(j.runs, time.Now()) }) }

func (j *journal) note(f func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f()
}

// inBubble runs a test in a synctest bubble, with three machines that add a job and then start. Each
// machine's clock is two seconds behind the previous one's.
func inBubble(t *testing.T, spec string, fn func(context.Context) error, f func(log *journal, store *storetest.Spoiled)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		store := storetest.Spoil(memstore.New("memory", memstore.WithClock(clock.Go())))
		defer store.Close()
		ctx, stop := context.WithCancel(t.Context())
		log := new(journal)
		var ends []func()
		for i := range 3 {
			locks, err := quorum.New(store, quorum.WithClock(clock.Go()))
			if err != nil {
				t.Fatal(err)
			}
			behind := func(next cron.Job) cron.Job {
				return cron.FuncJob(func() { time.Sleep(time.Duration(i) * 2 * time.Second); next.Run() })
			}
			c := cron.New(cron.WithChain(behind))
			if _, err := cronmw.New(ctx, c, locks, log).Add("invoices", spec, fn); err != nil {
				t.Fatal(err)
			}
			time.Sleep(7 * time.Second) // machines do not start together
			c.Start()
			ends = append(ends, func() {
				<-c.Stop().Done()
				if err := locks.Close(context.Background()); err != nil {
					t.Error(err)
				}
			})
		}
		f(log, store)
		store.Set()
		began := time.Now()
		stop()
		for _, end := range ends {
			end()
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the machines stopped after %v", took)
		}
	})
}

func TestOneRunPerTickDespiteClockSkew(t *testing.T) {
	const ticks = 25
	for _, spec := range []string{"* * * * *", "@every 1m"} {
		t.Run(spec, func(t *testing.T) {
			var jobs journal
			inBubble(t, spec, func(context.Context) error { jobs.ran(); return nil }, func(log *journal, _ *storetest.Spoiled) {
				synctest.Sleep(ticks * time.Minute)
				if len(jobs.runs) != ticks || len(log.errors) > 0 {
					t.Errorf("%d runs in %d ticks, at %v; errors %v", len(jobs.runs), ticks, jobs.runs, log.errors)
				}
			})
		})
	}
}

func TestFailedJobRunsOnNextMachine(t *testing.T) {
	var jobs journal
	full := errors.New("the disk is full")
	inBubble(t, "*/10 * * * *", func(ctx context.Context) error {
		if mw.Lease(ctx).Key() != "invoices" {
			t.Error("the job's context does not carry its lease")
		}
		time.Sleep(time.Minute) // all machines have begun the tick
		if jobs.ran(); len(jobs.runs) == 1 {
			return full
		}
		return nil
	}, func(log *journal, _ *storetest.Spoiled) {
		synctest.Sleep(15 * time.Minute)
		if len(jobs.runs) != 2 || len(log.errors) != 1 || !errors.Is(log.errors[0], full) {
			t.Errorf("the job ran at %v with errors %v; want one more run after the failure", jobs.runs, log.errors)
		}
	})
}

func TestOutageIsLogged(t *testing.T) {
	var jobs journal
	inBubble(t, "*/10 * * * *", func(context.Context) error { jobs.ran(); return nil }, func(log *journal, store *storetest.Spoiled) {
		store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
		synctest.Sleep(17 * time.Minute)
		notNoQuorum := func(err error) bool { return !errors.Is(err, quorum.ErrNoQuorum) }
		if len(jobs.runs) > 0 || len(log.errors) != 3 || slices.ContainsFunc(log.errors, notNoQuorum) {
			t.Errorf("the job ran at %v with errors %v; want no run, and an outage error from each machine", jobs.runs, log.errors)
		}
		synctest.Sleep(5 * time.Minute) // two minutes after the next tick
		store.Set()
		synctest.Sleep(5 * time.Minute)
		if len(jobs.runs) != 1 || len(log.errors) != 3 {
			t.Errorf("after a short outage the job ran at %v, want once; errors: %v", jobs.runs, log.errors)
		}
	})
}

// A job that outlasts its interval neither overlaps with other runs nor causes a run for every
// missed tick. The missed ticks are reported.
func TestLongJobDoesNotOverlap(t *testing.T) {
	var jobs journal
	running := 0
	inBubble(t, "*/10 * * * *", func(context.Context) error {
		if running++; running > 1 {
			t.Error("two runs overlapped")
		}
		if jobs.ran(); len(jobs.runs) == 1 {
			time.Sleep(31 * time.Minute)
		}
		running--
		return nil
	}, func(log *journal, _ *storetest.Spoiled) {
		synctest.Sleep(45 * time.Minute)
		missed := func(err error) bool {
			return strings.Contains(err.Error(), "no machine ran it for 2000-01-01T00:20:00Z")
		}
		if len(jobs.runs) != 2 || !slices.ContainsFunc(log.errors, missed) {
			t.Errorf("the job ran at %v, want one run of 31 minutes and one after it; errors: %v", jobs.runs, log.errors)
		}
	})
}

func TestInvalidScheduleIsRejected(t *testing.T) {
	if _, err := cronmw.New(t.Context(), cron.New(), nil, cron.DefaultLogger).Add("0 3 * * *", "invoices", nil); err == nil {
		t.Error("Add accepted an invalid schedule")
	}
}

func TestDelayedRunsDoNotRepeatATick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, err := quorum.New(memstore.New("memory", memstore.WithClock(clock.Go())), quorum.WithClock(clock.Go()))
		if err != nil {
			t.Fatal(err)
		}
		defer locks.Close(t.Context())
		// This is cron.DelayIfStillRunning with a channel, because its mutex would stop virtual time.
		turn := make(chan struct{}, 1)
		c := cron.New(cron.WithLocation(time.UTC), cron.WithChain(func(next cron.Job) cron.Job {
			return cron.FuncJob(func() { turn <- struct{}{}; next.Run(); <-turn })
		}))
		var jobs journal
		if _, err := cronmw.New(t.Context(), c, locks, &jobs).Add("invoices", "*/10 * * * *", func(context.Context) error {
			if jobs.ran(); len(jobs.runs) == 1 {
				time.Sleep(35 * time.Minute)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		c.Start()
		synctest.Sleep(55 * time.Minute)
		<-c.Stop().Done()
		ticks, err := locks.Ticks(t.Context(), "invoices")
		if want := []string{"2000-01-01T00:50:00Z", "2000-01-01T00:40:00Z", "2000-01-01T00:10:00Z"}; !slices.Equal(ticks, want) || len(jobs.runs) != len(want) {
			t.Errorf("%d runs for the ticks %q (%v), want one for each of %q", len(jobs.runs), ticks, err, want)
		}
	})
}
