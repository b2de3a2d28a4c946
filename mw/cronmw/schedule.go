package cronmw

import (
	"context"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/internal/settings/schedules"
)

// sharedSchedule returns a replacement for a schedule that depends on when the process started, or
// that would repeat or skip a run when the clocks change. It returns nil for other schedules.
func sharedSchedule(parsed cron.Schedule) cron.Schedule {
	switch s := parsed.(type) {
	case cron.ConstantDelaySchedule:
		return schedules.Interval(s.Delay)
	case *cron.SpecSchedule:
		if !schedules.EveryHour(s.Hour) {
			times := *s
			times.Location = time.UTC
			return schedules.WallClock{Times: &times, Location: s.Location}
		}
	}
	return nil
}

// withStart returns the context for a tick. It lets Once detect machines in other time zones, unless
// the schedule has the same ticks in all of them.
func (j *job) withStart(at, until time.Time) context.Context {
	var location *time.Location
	switch s := j.cron.Entry(j.id).Schedule.(type) {
	case *cron.SpecSchedule:
		location = s.Location
	case schedules.WallClock:
		location = s.Location
	}
	if location != time.Local || j.ctx == nil { // Once rejects a nil context
		return j.ctx
	}
	return ticks.WithStart(j.ctx, j.key, ticks.Start{From: at.In(until.Location()), Until: until})
}
