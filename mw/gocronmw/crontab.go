package gocronmw

import (
	"errors"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum/internal/settings/schedules"
)

// crontabParser accepts every crontab that gocron does, with or without seconds.
var crontabParser = cron.NewParser(cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

// parseCrontab returns a schedule that neither omits nor repeats a run when the clocks change. Unless
// the crontab names a time zone, the schedule uses that of the time that it is given.
func parseCrontab(crontab string) (cron.Schedule, error) {
	parsed, err := crontabParser.Parse(crontab)
	if spec, ok := parsed.(*cron.SpecSchedule); ok && !schedules.EveryHour(spec.Hour) {
		location := spec.Location
		spec.Location = time.UTC
		return schedules.WallClock{Times: spec, Location: location}, nil
	}
	return parsed, err
}

// sharedCron is a [gocron.Cron] for one job, with the same ticks as cronmw and the CLI. gocron's own
// implementation can omit a time that the clocks skip, such as 02:00 in "0 2,14 * * *", under any policy.
type sharedCron struct {
	schedule cron.Schedule
	location *time.Location // the scheduler's
}

// IsValid sets the schedule. [defaultOptions] has already let gocron validate the crontab.
func (c *sharedCron) IsValid(crontab string, location *time.Location, _ time.Time) error {
	schedule, err := parseCrontab(crontab)
	if err != nil {
		return errors.Join(gocron.ErrCronJobParse, err)
	}
	c.schedule, c.location = schedule, location
	return nil
}

// Next returns the first tick after last.
//
// If the result has the same local time as last, to the second, gocron discards it and uses the result for that
// time instead. An hourly job would lose a run when the clocks go back, so Next first returns a time to discard.
func (c *sharedCron) Next(last time.Time) time.Time {
	next := c.schedule.Next(last.In(c.location))
	if repeated := next.Format(time.DateTime) == last.Format(time.DateTime); repeated && last.Nanosecond() == 0 {
		return last.Add(time.Nanosecond)
	}
	return next
}
