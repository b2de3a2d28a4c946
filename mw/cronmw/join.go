package cronmw

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/schedules"
	"github.com/quorumlock/quorum/mw"
)

// join makes this machine a standby if another one is running the current tick.
func (j *job) join() schedules.Search {
	entry := j.cron.Entry(j.id)
	if !entry.Valid() || !entry.Prev.IsZero() {
		return schedules.Finished // the job was removed, or has its own run for the current tick
	}
	running, err := mw.RunningTick(j.ctx, j.locks, j.key)
	switch {
	case !running.IsZero():
		j.scheduleStandby(running)
		return schedules.Finished
	case err != nil && (!errors.Is(err, quorum.ErrNoQuorum) || j.ctx.Err() != nil):
		return schedules.Finished // the next tick reports a lasting error
	case err != nil || entry.Next.IsZero():
		return schedules.Unsettled
	}
	return schedules.NotFound
}

// scheduleStandby lets the scheduler start the wait for a tick, so that it begins only after Start,
// passes through the chain and delays Stop.
func (j *job) scheduleStandby(running time.Time) {
	standby := make(chan cron.EntryID, 1)
	standby <- j.cron.Schedule(new(immediately), cron.FuncJob(func() {
		id := <-standby
		standby <- id // the entry can also be run manually
		j.cron.Remove(id)
		entry := j.cron.Entry(j.id)
		if entry.Next.IsZero() || !entry.Prev.IsZero() {
			return // the job is not scheduled, or has its own run for the current tick
		}
		at := running.In(entry.Next.Location())
		scheduled := entry.Schedule.Next(at.Add(-time.Second)).Equal(at)
		if scheduled && entry.Schedule.Next(at).Equal(entry.Next) {
			j.tick(at, entry.Next)
		}
	}))
}

// immediately is a schedule that fires once, as soon as the scheduler runs.
type immediately struct{ fired atomic.Bool }

func (i *immediately) Next(now time.Time) time.Time {
	if i.fired.CompareAndSwap(false, true) {
		return now
	}
	return time.Time{}
}
