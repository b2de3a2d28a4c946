package gocronmw_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/jonboulle/clockwork"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/mw/gocronmw"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// skewed is the clock of a machine that is ahead.
type skewed struct {
	clockwork.Clock
	ahead time.Duration
}

func (s skewed) Now() time.Time { return s.Clock.Now().Add(s.ahead) }

// machine simulates a process that runs the schedule.
type machine struct {
	gocron.Scheduler
	locks *quorum.Locker
}

// inBubble runs a test in a synctest bubble, with three machines whose clocks differ by seconds. They
// share one store that supports fault injection.
func inBubble(t *testing.T, f func(t *testing.T, machines []machine, store *storetest.Spoiled)) {
	synctest.Test(t, func(t *testing.T) {
		store := storetest.Spoil(memstore.New("memory", memstore.WithClock(clock.Go())))
		defer store.Close()
		var machines []machine
		for i := range 3 {
			locks, err := quorum.New(store, quorum.WithClock(clock.Go()))
			if err != nil {
				t.Fatal(err)
			}
			s, err := gocron.NewScheduler(gocron.WithLocation(time.UTC), gocron.WithClock(skewed{clockwork.NewRealClock(), time.Duration(i) * 2 * time.Second}))
			if err != nil {
				t.Fatal(err)
			}
			machines = append(machines, machine{s, locks})
		}
		f(t, machines, store)
		store.Set()
		for _, m := range machines {
			if err := errors.Join(m.Shutdown(), m.locks.Close(context.Background())); err != nil {
				t.Error(err)
			}
		}
	})
}

// journal records when a job ran.
type journal struct {
	mu   sync.Mutex
	runs []time.Time
}

func (j *journal) note() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.runs = append(j.runs, time.Now())
	return len(j.runs)
}

func TestOneRunPerTickDespiteClockSkew(t *testing.T) {
	const ticks = 25
	for name, schedule := range map[string]gocron.JobDefinition{
		"cron":     gocron.CronJob("* * * * *", false),
		"duration": gocron.DurationJob(time.Minute),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
				var jobs journal
				for _, m := range machines {
					time.Sleep(7 * time.Second) // machines do not start together
					if _, err := gocronmw.NewJob(m, m.locks, "invoices", schedule, func(context.Context) error {
						jobs.note()
						return nil
					}); err != nil {
						t.Fatal(err)
					}
					m.Start()
				}
				synctest.Sleep(ticks * time.Minute)
				if n := len(jobs.runs); n != ticks {
					t.Errorf("%d runs in %d ticks: %v", n, ticks, jobs.runs)
				}
				for i, at := range jobs.runs[1:] {
					if gap := at.Sub(jobs.runs[i]); gap != time.Minute {
						t.Errorf("run %d started %v after the previous one", i+1, gap)
					}
				}
			})
		})
	}
}

// events records the errors passed to one machine's listeners.
type events struct {
	mu              sync.Mutex
	failed, skipped []error
}

func (e *events) listen() gocron.JobOption {
	note := func(list *[]error) func(uuid.UUID, string, error) {
		return func(_ uuid.UUID, _ string, err error) {
			e.mu.Lock()
			defer e.mu.Unlock()
			*list = append(*list, err)
		}
	}
	return gocron.WithEventListeners(gocron.AfterJobRunsWithError(note(&e.failed)), gocron.AfterLockError(note(&e.skipped)))
}

// schedule adds a job that runs every ten minutes to all machines, and starts them.
func schedule(t *testing.T, machines []machine, fn func(context.Context) error, options ...gocron.JobOption) []*events {
	t.Helper()
	var all []*events
	for _, m := range machines {
		e := new(events)
		if _, err := gocronmw.NewJob(m, m.locks, "invoices", gocron.CronJob("*/10 * * * *", false), fn, append(options, e.listen())...); err != nil {
			t.Fatal(err)
		}
		m.Start()
		all = append(all, e)
	}
	return all
}

func TestFailedJobRunsOnNextMachine(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
		var jobs journal
		full := errors.New("the disk is full")
		seen := schedule(t, machines, func(ctx context.Context) error {
			if mw.Lease(ctx).Key() != "invoices" {
				t.Error("the job's context does not carry its lease")
			}
			time.Sleep(time.Minute) // all machines have begun the tick
			if jobs.note() == 1 {
				return full
			}
			return nil
		})
		synctest.Sleep(15 * time.Minute)
		if len(jobs.runs) != 2 {
			t.Errorf("the job ran %d times, want one more run after the failure", len(jobs.runs))
		}
		var failed, skipped []error
		for _, e := range seen {
			failed, skipped = append(failed, e.failed...), append(skipped, e.skipped...)
		}
		if len(failed) != 1 || !errors.Is(failed[0], full) || len(skipped) != 1 || skipped[0] != gocronmw.ErrDone {
			t.Errorf("failures = %v, skips = %v; want one failure and one ErrDone", failed, skipped)
		}
	})
}

func TestOutageFailsJob(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, store *storetest.Spoiled) {
		var jobs journal
		store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
		seen := schedule(t, machines, func(context.Context) error { jobs.note(); return nil })
		synctest.Sleep(17 * time.Minute)
		for i, e := range seen {
			if len(e.failed) != 1 || !errors.Is(e.failed[0], quorum.ErrNoQuorum) || len(e.skipped) > 0 {
				t.Errorf("machine %d: failures = %v, skips = %v; want one ErrNoQuorum failure", i, e.failed, e.skipped)
			}
		}
		if len(jobs.runs) > 0 {
			t.Error("the job ran without a lock")
		}
		synctest.Sleep(5 * time.Minute) // two minutes after the next tick
		store.Set()
		synctest.Sleep(5 * time.Minute)
		if len(jobs.runs) != 1 {
			t.Errorf("after a short outage the job ran %d times, want once", len(jobs.runs))
		}
	})
}

func TestLostLockCancelsJob(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, store *storetest.Spoiled) {
		seen := schedule(t, machines[:1], func(ctx context.Context) error {
			store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
			<-ctx.Done()
			return nil // as if the job had not noticed
		})
		synctest.Sleep(17 * time.Minute) // includes the attempts to record the job
		if failed := seen[0].failed; len(failed) != 1 || !errors.Is(failed[0], quorum.ErrLost) {
			t.Errorf("failures = %v, want ErrLost", failed)
		}
	})
}

// A job that outlasts its interval neither overlaps with other runs nor causes a run for every
// missed tick.
func TestLongJobDoesNotOverlap(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
		var jobs journal
		running := 0
		schedule(t, machines, func(context.Context) error {
			if running++; running > 1 {
				t.Error("two runs overlapped")
			}
			if jobs.note() == 1 {
				time.Sleep(31 * time.Minute)
			}
			running--
			return nil
		})
		synctest.Sleep(45 * time.Minute)
		if len(jobs.runs) != 2 {
			t.Errorf("the job ran at %v, want one run of 31 minutes and one after it", jobs.runs)
		}
	})
}

func TestRunNowStartsAnAdditionalRun(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
		var jobs journal
		schedule(t, machines, func(context.Context) error { jobs.note(); return nil })
		synctest.Sleep(5 * time.Minute)
		for _, job := range machines[0].Jobs() {
			if err := job.RunNow(); err != nil {
				t.Error(err)
			}
		}
		synctest.Sleep(10 * time.Minute)
		if len(jobs.runs) != 2 {
			t.Errorf("the job ran at %v, want one manual and one scheduled run", jobs.runs)
		}
	})
}

func TestPanicFailsJob(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
		var jobs journal
		for _, m := range machines {
			if _, err := gocronmw.NewJob(m, m.locks, "invoices", gocron.CronJob("*/10 * * * *", false), func(context.Context) error {
				if jobs.note() == 1 {
					panic("on the first machine")
				}
				return nil
			}, gocron.WithEventListeners(gocron.AfterJobRunsWithPanic(func(uuid.UUID, string, any) {}))); err != nil {
				t.Fatal(err)
			}
			m.Start()
		}
		synctest.Sleep(12 * time.Minute)
		if len(jobs.runs) != 2 {
			t.Errorf("the job ran %d times, want one more run after the panic", len(jobs.runs))
		}
	})
}

func TestWaitingMachineStopsImmediately(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
		schedule(t, machines, func(ctx context.Context) error { <-ctx.Done(); return nil })
		synctest.Sleep(12 * time.Minute)
		for _, m := range machines[:2] { // they wait for the one that is ahead
			began := time.Now()
			if err := m.StopJobs(); err != nil || time.Since(began) > 0 {
				t.Errorf("StopJobs took %v and returned %v, want an immediate stop", time.Since(began), err)
			}
		}
	})
}

// This tests the pattern shown in Example_leader.
func TestLeaderRunsAllJobs(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, store *storetest.Spoiled) {
		var jobs journal
		var ended atomic.Int32 // runs whose context ended
		ctx, stop := context.WithCancel(t.Context())
		var candidates sync.WaitGroup
		for _, m := range machines {
			if _, err := m.NewJob(gocron.CronJob("*/10 * * * *", false), gocron.NewTask(func(ctx context.Context) {
				jobs.note()
				select {
				case <-ctx.Done():
					ended.Add(1)
				case <-time.After(5 * time.Minute):
				}
			})); err != nil {
				t.Fatal(err)
			}
			candidates.Go(func() {
				if err := m.locks.Elect(ctx, "scheduler", func(ctx context.Context, _ *quorum.Lease) error {
					m.Start()
					<-ctx.Done()
					return m.StopJobs()
				}); !errors.Is(err, context.Canceled) {
					t.Errorf("Elect = %v, want Canceled", err)
				}
			})
		}
		synctest.Sleep(31 * time.Minute)
		if len(jobs.runs) != 3 || ended.Load() != 0 {
			t.Errorf("in three ticks the leader ran jobs at %v, of which %d were canceled", jobs.runs, ended.Load())
		}
		store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
		synctest.Sleep(time.Minute)
		if ended.Load() != 1 {
			t.Error("the job continued after its machine lost leadership")
		}
		store.Set()
		synctest.Sleep(20 * time.Minute)
		if len(jobs.runs) != 5 {
			t.Errorf("after the loss of leadership, jobs ran at %v, want two more runs", jobs.runs)
		}
		stop()
		candidates.Wait()
	})
}

func TestJobDoesNotRunWithLockerDisabled(t *testing.T) {
	inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
		var jobs journal
		seen := schedule(t, machines, func(context.Context) error { jobs.note(); return nil }, gocron.WithDisabledDistributedJobLocker(true))
		synctest.Sleep(12 * time.Minute)
		for i, e := range seen {
			if len(e.failed) != 1 {
				t.Errorf("machine %d: failures = %v, want one", i, e.failed)
			}
		}
		if len(jobs.runs) > 0 {
			t.Error("the job ran without a lock")
		}
	})
}

func TestNilSchedulerIsRejected(t *testing.T) {
	if _, err := gocronmw.NewJob(nil, nil, "job", nil, nil); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("NewJob without a scheduler: %v, want ErrInvalidOption", err)
	}
}

// checkRuns compares the start of each run with minutes since midnight.
func checkRuns(t *testing.T, jobs *journal, want ...int) {
	t.Helper()
	var got []int
	for _, at := range jobs.runs {
		at = at.UTC().Round(time.Minute)
		got = append(got, 60*at.Hour()+at.Minute())
	}
	if !slices.Equal(got, want) {
		t.Errorf("runs started at minutes %v, want %v", got, want)
	}
}

func TestQueuedRunsDoNotRepeatTicksCompletedElsewhere(t *testing.T) {
	for _, mode := range []gocron.LimitMode{gocron.LimitModeWait, gocron.LimitModeReschedule} {
		inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
			busy, err := gocron.NewScheduler(gocron.WithLocation(time.UTC), gocron.WithLimitConcurrentJobs(1, mode))
			if err != nil {
				t.Fatal(err)
			}
			defer busy.Shutdown()
			// The second of these jobs is queued between the ticks at 10 and 20.
			for start, length := range map[time.Duration]time.Duration{5 * time.Minute: 18 * time.Minute, 15 * time.Minute: 3 * time.Minute} {
				if _, err := busy.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartDateTime(time.Now().Add(start))), gocron.NewTask(time.Sleep, length)); err != nil {
					t.Fatal(err)
				}
			}
			var jobs journal
			schedule(t, []machine{machines[0], {busy, machines[1].locks}}, func(context.Context) error { jobs.note(); return nil })
			synctest.Sleep(35 * time.Minute)
			checkRuns(t, &jobs, 10, 20, 30)
		})
	}
}

func TestSingletonModeAddsNoRunsAfterALongRun(t *testing.T) {
	for _, tc := range []struct {
		name     string
		mode     gocron.LimitMode
		machines int
		want     []int
	}{
		{"wait", gocron.LimitModeWait, 1, []int{10, 45, 50, 55, 60}},
		{"wait on three machines", gocron.LimitModeWait, 3, []int{10, 45, 50, 55, 60}},
		{"reschedule", gocron.LimitModeReschedule, 1, []int{10, 50, 55, 60}},
		{"reschedule on three machines", gocron.LimitModeReschedule, 3, []int{10, 45, 50, 55, 60}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
				var jobs journal
				schedule(t, machines[:tc.machines], func(context.Context) error {
					if jobs.note() == 1 {
						time.Sleep(35 * time.Minute)
					}
					return nil
				}, gocron.WithSingletonMode(tc.mode))
				synctest.Sleep(55 * time.Minute)
				if err := machines[0].Jobs()[0].RunNow(); err != nil {
					t.Error(err)
				}
				synctest.Sleep(10 * time.Minute)
				checkRuns(t, &jobs, tc.want...)
			})
		})
	}
}

func TestStartImmediatelyRunsOnOneMachine(t *testing.T) {
	var times []gocron.AtTime
	for minute := uint(10); minute < 60; minute += 10 {
		times = append(times, gocron.NewAtTime(0, minute, 0))
	}
	for name, tc := range map[string]struct {
		schedule gocron.JobDefinition
		want     []int
	}{
		"cron":     {gocron.CronJob("*/10 * * * *", false), []int{1, 10, 20}},
		"daily":    {gocron.DailyJob(1, gocron.NewAtTimes(times[0], times[1:]...)), []int{1, 10, 20}},
		"@every":   {gocron.CronJob("@every 10m", false), []int{1, 11, 21}},
		"duration": {gocron.DurationJob(10 * time.Minute), []int{1, 11, 21}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, machines []machine, _ *storetest.Spoiled) {
				var jobs journal
				for i, delay := range []time.Duration{time.Minute, time.Minute, 12 * time.Minute} {
					synctest.Sleep(delay)
					m := machines[i]
					if _, err := gocronmw.NewJob(m, m.locks, "invoices", tc.schedule, func(context.Context) error { jobs.note(); return nil },
						gocron.WithStartAt(gocron.WithStartImmediately())); err != nil {
						t.Fatal(err)
					}
					m.Start()
				}
				synctest.Sleep(12 * time.Minute)
				checkRuns(t, &jobs, tc.want...)
			})
		})
	}
}
