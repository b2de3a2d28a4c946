// Package gocronmw runs gocron jobs once per tick across machines that share a schedule.
//
//	_, err := gocronmw.NewJob(scheduler, locks, "invoices", gocron.CronJob("0 3 * * *", false), send)
package gocronmw

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/internal/settings/schedules"
	"github.com/quorumlock/quorum/mw"
)

// ErrDone means that the tick has already completed. gocron passes it to AfterLockError.
var ErrDone = errors.New("gocronmw: the job has already completed for this tick")

var (
	errNoLocker   = errors.New("gocronmw: the job did not run: gocron skips locking if the scheduler has an Elector or the job's locker is disabled; remove WithDistributedElector or WithDisabledDistributedJobLocker")
	errUnfinished = errors.New("gocronmw: the job did not finish")
)

// NewJob is like Scheduler.NewJob, but the job runs on only one machine per tick. If it fails or
// that machine dies, another machine runs it. key identifies the job on all machines, which must
// use the same stores.
//
// The context passed to fn is canceled when the lock is lost or the scheduler stops; see [mw.CompleteTick].
//
// On the other machines gocron skips the run and calls AfterLockError with [ErrDone], or with
// [quorum.ErrHeld] if the job was still running at the next tick. If that job never completes, a
// later run fails with an error that names its tick. All other errors, such as
// [quorum.ErrNoQuorum] during an outage, count as job failures and go to AfterJobRunsWithError.
// Failures are also logged to [slog.Default], unless the scheduler is stopping or the job was removed.
//
// NewJob waits up to 50 ms for [mw.RunningTick], and repeats it in the background until 15 seconds
// after the scheduler has started. If another machine is running the current tick, this one waits
// to take over.
//
// A run that waits to take over from another machine counts towards WithLimitConcurrentJobs. WithLimitedRuns,
// WithIntervalFromCompletion and DurationRandomJob apply to each machine separately, so the job runs more
// often with more machines. Ticks that gocron drops, as with WithSingletonMode, are not reported.
//
// A run delayed by WithLimitConcurrentJobs or WithSingletonMode counts as the most recent tick, so
// a backlog results in one run. A run started by WithStartImmediately counts as the tick before
// the next scheduled one. RunNow starts an additional run, unless a tick is imminent or was just
// delayed or dropped: gocron does not identify runs, so it then counts as that tick. An immediate
// start with no scheduled run to follow, such as a OneTimeJob, has no shared tick and runs on
// every machine; use [quorum.Locker.Once] instead.
//
// A DurationJob or "@every" schedule runs once per interval of the wall clock. It fires at the
// start of each interval, unless options include WithStartAt. For schedules that skip days, weeks
// or months, use WithStartAt to start all machines in the same one. A machine whose time zone would
// repeat a run reports an error.
//
// A job at a fixed hour runs once even if the clocks repeat that hour. If they skip it, a CronJob runs
// when they change. A DailyJob, WeeklyJob or MonthlyJob is delayed by the length of the change instead,
// and that run also counts for any times that it passes. For this purpose, NewJob sets WithCronImplementation
// and WithDaylightSavingsTimePolicy. To override them, use options and not WithGlobalJobOptions. For a CronJob,
// DaylightSavingsTimeSkip also needs WithCronImplementation(gocron.NewDefaultCron(withSeconds)).
func NewJob(scheduler gocron.Scheduler, locks *quorum.Locker, key string, schedule gocron.JobDefinition, fn func(context.Context) error, options ...gocron.JobOption) (gocron.Job, error) {
	if scheduler == nil {
		return nil, fmt.Errorf("%w: the job %q has no scheduler", quorum.ErrInvalidOption, key)
	}
	if fn == nil {
		return nil, fmt.Errorf("%w: the job %q has no function", quorum.ErrInvalidOption, key)
	}
	j := &job{locks: locks, key: key, fn: fn, added: make(chan struct{}), turn: make(chan struct{}, 1)}
	all := slices.Concat([]gocron.JobOption{gocron.WithName(key)}, defaultOptions(schedule), options)
	added, err := scheduler.NewJob(schedule, gocron.NewTask(j.run), append(all, gocron.WithDistributedJobLocker(j))...)
	j.ticks.scheduler, j.ticks.job = scheduler, added
	close(j.added)
	if err == nil {
		schedules.Join((&search{job: j}).poll)
	}
	return added, err
}

// job implements both the task and its gocron.Locker, because gocron gives a Locker neither the
// tick nor the task's result. For each run, gocron calls Lock, run and Unlock in that order on one
// goroutine.
type job struct {
	locks       *quorum.Locker
	key         string
	fn          func(context.Context) error
	ticks       tracker
	added       chan struct{}          // closed when ticks has its job
	current     atomic.Pointer[tick]   // passed from Lock to run
	turn        chan struct{}          // full while current is set, so that concurrent runs cannot swap their locks
	unconfirmed atomic.Pointer[period] // a tick that was still running elsewhere when the wait ended
}

// period is the time from a tick to the end of the wait for it.
type period struct{ at, until time.Time }

// tick is a run that either holds the lock or failed to acquire it.
type tick struct {
	job     *job
	ctx     context.Context      // the context of the attempt that awaits its outcome, or nil if there is none
	held    chan context.Context // receives the context of each attempt
	outcome chan error           // receives the result of each attempt
	ended   chan struct{}        // closed when the lock is free and err is set
	cancel  func()
	err     error
}

// Lock acquires the lock for the run that gocron is starting.
func (j *job) Lock(ctx context.Context, _ string) (gocron.Lock, error) {
	<-j.added // a job may start before NewJob has returned
	defer func() {
		if ctx.Err() == nil { // a scheduler that is stopping does not respond
			j.ticks.refresh()
		}
	}()
	attempts, cancel := context.WithCancel(ctx)
	t := &tick{job: j, held: make(chan context.Context), outcome: make(chan error), ended: make(chan struct{}), cancel: cancel}
	go func() { // ends when the job finishes or is skipped
		defer close(t.ended)
		defer cancel()
		defer j.ticks.end()
		var at, until time.Time
		at, until, t.err = j.ticks.begin()
		if t.err == nil {
			t.err = j.complete(attempts, &period{at, until}, func(ctx context.Context) error {
				t.held <- ctx
				return <-t.outcome
			})
		}
		if failed := t.err != nil && !isRunningElsewhere(t.err); failed && attempts.Err() == nil {
			j.logFailure(t.err)
		}
	}()
	t.await()
	if t.ctx == nil {
		switch {
		case t.err == nil:
			return nil, ErrDone
		case errors.Is(t.err, quorum.ErrHeld) || ctx.Err() != nil:
			return nil, t.err
		}
	}
	j.turn <- struct{}{} // waits only for the listeners of another run
	j.current.Store(t)
	return t, nil
}

// logFailure makes an error visible, because gocron discards it unless the job has a listener.
func (j *job) logFailure(err error) {
	slog.Error("quorum could not complete a job", "key", j.key, "error", err)
}

// complete runs a tick. Its result includes the failure of an earlier tick that was left to another
// machine, because gocron has no other way to report an error.
func (j *job) complete(ctx context.Context, p *period, fn func(context.Context) error) error {
	err := mw.CompleteTick(j.withStart(ctx, p), j.locks, j.key, p.at, p.until, fn)
	var lost error
	if earlier := j.unconfirmed.Swap(nil); earlier != nil {
		lost = j.confirm(ctx, earlier)
		if isRunningElsewhere(lost) || ctx.Err() != nil {
			j.unconfirmed.Store(earlier)
			lost = nil
		}
	}
	if isRunningElsewhere(err) {
		j.unconfirmed.Store(p)
		return cmp.Or(lost, err) // Lock does not treat ErrHeld as a failure
	}
	if lost != nil {
		return errors.Join(err, lost)
	}
	return err
}

func isRunningElsewhere(err error) bool {
	return errors.Is(err, quorum.ErrNotRun) && errors.Is(err, quorum.ErrHeld)
}

// confirm returns the outcome of an earlier tick without running the job. No other machine reports
// that tick if its holder crashed after the standbys had stopped waiting.
func (j *job) confirm(ctx context.Context, p *period) error {
	return mw.Tick(ctx, j.locks, j.key, p.at, p.until, func(context.Context) error {
		return fmt.Errorf("gocronmw: another machine started %q for %s, but did not complete it", j.key, p.at.UTC().Format(time.RFC3339))
	})
}

// withStart lets Once detect machines in other time zones, unless the tick is the same in all of them
// or is an additional run.
func (j *job) withStart(ctx context.Context, p *period) context.Context {
	if scheduled := p.at.Nanosecond() == 0; !scheduled || !usesLocalTime(j.ticks.job.Schedule()) {
		return ctx
	}
	return ticks.WithStart(ctx, j.key, ticks.Start{From: p.at.In(p.until.Location()), Until: p.until})
}

func (j *job) run() error {
	t := j.current.Swap(nil)
	if t == nil {
		j.logFailure(errNoLocker)
		return errNoLocker
	}
	<-j.turn
	return t.finish(j.fn)
}

// await waits until an attempt holds the lock or the tick has ended.
func (t *tick) await() {
	select {
	case t.ctx = <-t.held:
	case <-t.ended:
		t.ctx = nil
	}
}

// finish calls fn for each remaining attempt, and waits until the result is recorded and the lock is released.
func (t *tick) finish(fn func(context.Context) error) error {
	for ; t.ctx != nil; t.await() {
		t.outcome <- fn(t.ctx)
	}
	return t.err
}

// Unlock releases the lock even if the job panicked or was never called.
func (t *tick) Unlock(context.Context) error {
	if t.job.current.CompareAndSwap(t, nil) {
		<-t.job.turn
	}
	t.cancel()
	return t.finish(func(context.Context) error { return errUnfinished })
}
