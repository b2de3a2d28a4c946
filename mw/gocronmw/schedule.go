package gocronmw

import (
	"slices"
	"strings"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum/internal/settings/schedules"
)

// sharedTick maps the time for which this machine scheduled a run to one that does not depend on
// when the machine started. following are the scheduled times after at.
func sharedTick(schedule gocron.JobSchedule, at time.Time, following []time.Time) time.Time {
	if d := intervalOf(schedule); d > 0 {
		return at.Truncate(d)
	}
	regular := at.Nanosecond() == 0
	switch s := schedule.(type) {
	case gocron.DurationRandomJobSchedule:
		return at.Truncate(s.Min)
	case gocron.OneTimeJobSchedule:
		return at
	case gocron.DailyJobSchedule:
		regular = regular && matchesAtTime(at, s.AtTimes)
	case gocron.WeeklyJobSchedule:
		regular = regular && matchesAtTime(at, s.AtTimes)
	case gocron.MonthlyJobSchedule:
		regular = regular && matchesAtTime(at, s.AtTimes)
	case gocron.CronJobSchedule:
		parsed, err := parseCrontab(s.Crontab)
		// A custom cron implementation may interpret the expression differently.
		if err == nil && len(following) > 0 && parsed.Next(at).Equal(following[0]) {
			regular = parsed.Next(at.Add(-time.Second)).Equal(at)
		}
	}
	if regular {
		return at
	}
	if previous := previousTick(schedule, following); !previous.IsZero() {
		return previous // the job was started between two ticks, or the clocks have repeated its time
	}
	return at
}

// previousTick returns the shared tick before the given scheduled times, or the zero time if it
// cannot be determined.
func previousTick(schedule gocron.JobSchedule, following []time.Time) time.Time {
	if len(following) == 0 {
		return time.Time{}
	}
	next := following[0]
	if d := intervalOf(schedule); d > 0 {
		return next.Add(-d).Truncate(d)
	}
	if c, ok := calendarOf(schedule); ok {
		return c.previous(next)
	}
	s, ok := schedule.(gocron.CronJobSchedule)
	if !ok {
		return time.Time{}
	}
	if parsed, err := parseCrontab(s.Crontab); err == nil && explains(parsed, following) {
		return schedules.Previous(parsed.Next, next)
	}
	if len(following) < 2 {
		return time.Time{}
	}
	// A custom cron implementation cannot be searched. For evenly spaced ticks this is the previous
	// one. Otherwise it is a time before the next tick on which all machines agree.
	return next.Add(-following[1].Sub(next))
}

// explains reports whether parsed fires at the scheduled times, apart from those that a custom cron
// implementation may have moved because of daylight saving time.
func explains(parsed cron.Schedule, scheduled []time.Time) bool {
	return !slices.ContainsFunc(scheduled, func(at time.Time) bool {
		return !parsed.Next(at.Add(-time.Second)).Equal(at) && !nearClockChange(at)
	})
}

// intervalOf returns the fixed interval of a schedule, or 0 if it has none.
func intervalOf(schedule gocron.JobSchedule) time.Duration {
	switch s := schedule.(type) {
	case gocron.DurationJobSchedule:
		return s.Duration
	case gocron.CronJobSchedule:
		parsed, _ := parseCrontab(s.Crontab)
		if every, ok := parsed.(cron.ConstantDelaySchedule); ok {
			return every.Delay
		}
	}
	return 0
}

// usesLocalTime reports whether the ticks of a schedule depend on the scheduler's time zone.
func usesLocalTime(schedule gocron.JobSchedule) bool {
	s, _ := schedule.(gocron.CronJobSchedule)
	return intervalOf(schedule) == 0 && !strings.Contains(s.Crontab, "TZ=")
}

// defaultOptions returns the options that make an interval fire at the boundaries that name its ticks,
// and that keep a schedule from omitting or repeating a run when the clocks change.
// gocron reveals a definition only through a job, so a scheduler that never starts inspects it.
func defaultOptions(definition gocron.JobDefinition) []gocron.JobOption {
	probe, err := gocron.NewScheduler()
	if err != nil {
		return nil
	}
	defer probe.Shutdown()
	job, err := probe.NewJob(definition, gocron.NewTask(func() {}))
	if err != nil {
		return nil // the caller's scheduler reports the error, unless it has a custom cron implementation
	}
	// Only the schedules to which an option applies read it.
	options := []gocron.JobOption{
		gocron.WithCronImplementation(new(sharedCron)),
		gocron.WithDaylightSavingsTimePolicy(gocron.DaylightSavingsTimeRunAfterTransition),
	}
	if d := intervalOf(job.Schedule()); d > 0 {
		options = append(options, gocron.WithStartAt(gocron.WithStartDateTimePast(time.Now().Truncate(d))))
	}
	return options
}

// matchesAtTime reports whether at is one of atTimes, or may be one that the clocks have moved.
func matchesAtTime(at time.Time, atTimes []time.Time) bool {
	matches := func(t time.Time) bool { return t.Format(time.TimeOnly) == at.Format(time.TimeOnly) }
	return slices.ContainsFunc(atTimes, matches) || nearClockChange(at)
}

// nearClockChange reports whether at may be a regular tick that daylight saving time has moved.
func nearClockChange(at time.Time) bool {
	_, before := at.Add(-2 * time.Hour).Zone()
	_, after := at.Add(2 * time.Hour).Zone()
	return at.Nanosecond() == 0 && before != after
}
