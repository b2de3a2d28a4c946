// Package cronmw runs robfig/cron jobs once per tick across machines that share a schedule.
//
//	jobs := cronmw.New(ctx, schedule, locks, cron.DefaultLogger)
//	_, err := jobs.Add("invoices", "0 3 * * *", send)
package cronmw

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/schedules"
	"github.com/quorumlock/quorum/mw"
)

// Jobs adds jobs to a scheduler.
type Jobs struct {
	ctx    context.Context
	cron   *cron.Cron
	locks  *quorum.Locker
	logger cron.Logger
}

// New returns a Jobs for c. All machines must use the same stores. Errors are sent to logger,
// because cron jobs cannot return them.
//
// Canceling ctx cancels running jobs and those that are waiting for another machine. Cancel it
// before waiting for the context returned by c.Stop. To let a running job finish, use
// mw.Lease(ctx).Context() in the job, which is canceled only when the lock is lost.
func New(ctx context.Context, c *cron.Cron, locks *quorum.Locker, logger cron.Logger) *Jobs {
	return &Jobs{ctx: ctx, cron: c, locks: locks, logger: logger}
}

// Add is like [cron.Cron.AddFunc], but the job runs on only one machine per tick. If it fails or
// that machine dies, another machine runs it. key identifies the job on all machines.
//
// The context passed to fn is canceled when the lock is lost; see [mw.CompleteTick].
//
// A schedule such as "@every 5m" fires at multiples of its interval on the wall clock, regardless
// of when the process started. A job at a fixed hour runs once even if the clocks repeat that hour,
// and when they change if they skip it. A machine whose time zone would repeat a run reports an error.
//
// Ticks that the scheduler drops, as with SkipIfStillRunning, are not reported. Calling the entry's Job.Run
// does nothing if the process's last tick has completed; use [quorum.Locker.Do] for an additional run.
//
// Add waits up to 50 ms for [mw.RunningTick], and repeats it in the background until 15 seconds after
// the scheduler has started. If another machine is running the current tick, a temporary entry
// waits to take over.
func (j *Jobs) Add(key, spec string, fn func(context.Context) error) (cron.EntryID, error) {
	added := make(chan struct{})
	defer close(added)
	newJob := func() *job { return &job{Jobs: j, key: key, fn: fn, added: added} }
	job := newJob()
	id, err := j.cron.AddJob(spec, job)
	if err != nil {
		return 0, err
	}
	// Only the scheduler has the parser, so the schedule is known only once it has been added.
	if shared := sharedSchedule(j.cron.Entry(id).Schedule); shared != nil {
		j.cron.Remove(id)
		job = newJob() // the first one has no ID, so it does nothing if it has just fired
		id = j.cron.Schedule(shared, job)
	}
	job.id = id
	schedules.Join(job.join)
	return id, nil
}

// job is a cron.Job that shares its ticks with other machines.
type job struct {
	*Jobs
	key         string
	fn          func(context.Context) error
	id          cron.EntryID
	added       chan struct{}          // closed when id is set
	unconfirmed atomic.Pointer[period] // a tick that was still running elsewhere when the wait ended
}

// period is the time from a tick to the next one.
type period struct{ at, until time.Time }

// Run runs the most recent tick.
func (j *job) Run() {
	<-j.added // the job may begin before Add has returned
	// Cron records this activation in Prev before Entry returns.
	entry := j.cron.Entry(j.id)
	if !entry.Valid() {
		return // it was removed meanwhile
	}
	at := entry.Prev
	if at.IsZero() { // started manually before the first tick
		at = time.Now()
	}
	j.tick(at, entry.Next)
}

var errRemoved = errors.New("cronmw: the job was removed")

func (j *job) removed() bool { return !j.cron.Entry(j.id).Valid() }

func (j *job) tick(at, until time.Time) {
	fn := j.fn
	if fn != nil { // Tick rejects nil
		fn = func(ctx context.Context) error {
			if j.removed() { // cron cannot interrupt the wait
				return errRemoved
			}
			return j.fn(ctx)
		}
	}
	err := mw.CompleteTick(j.withStart(at, until), j.locks, j.key, at, until, fn)
	if earlier := j.unconfirmed.Swap(nil); earlier != nil {
		j.report(earlier, j.confirm(earlier))
	}
	j.report(&period{at, until}, err)
}

// confirm returns the outcome of an earlier tick without running the job. No other machine reports
// that tick if its holder crashed after the standbys had stopped waiting.
func (j *job) confirm(p *period) error {
	return mw.Tick(j.ctx, j.locks, j.key, p.at, p.until, func(context.Context) error {
		return fmt.Errorf("cronmw: another machine started %q for %s, but did not complete it", j.key, p.at.UTC().Format(time.RFC3339))
	})
}

// report logs the outcome of a tick, or keeps the tick for confirmation if it is still running.
func (j *job) report(p *period, err error) {
	notRun := errors.Is(err, quorum.ErrNotRun)
	switch {
	case err == nil || errors.Is(err, errRemoved):
	case notRun && (j.ctx.Err() != nil || j.removed()):
	case notRun && errors.Is(err, quorum.ErrHeld):
		j.unconfirmed.Store(p)
		j.logger.Info("the job is still running on another machine", "job", j.key)
	default:
		j.logger.Error(err, "the job failed", "job", j.key)
	}
}
