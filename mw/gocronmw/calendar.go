package gocronmw

import (
	"slices"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// calendar describes a daily, weekly or monthly schedule, which gocron can only search forwards.
// Dates are represented as midnight UTC.
type calendar struct {
	interval int                       // the job runs in one of this many periods
	period   func(date time.Time) int  // numbers the days, weeks or months consecutively
	runsOn   func(date time.Time) bool // selects the days of a period
	atTimes  []time.Time               // in ascending order
}

func dayNumber(date time.Time) int { return int(date.Unix() / (24 * 60 * 60)) }

func calendarOf(schedule gocron.JobSchedule) (calendar, bool) {
	switch s := schedule.(type) {
	case gocron.DailyJobSchedule:
		return calendar{int(s.Interval), dayNumber, func(time.Time) bool { return true }, s.AtTimes}, true
	case gocron.WeeklyJobSchedule:
		week := func(date time.Time) int { return (dayNumber(date) - int(date.Weekday())) / 7 }
		runsOn := func(date time.Time) bool { return slices.Contains(s.DaysOfWeek, date.Weekday()) }
		return calendar{int(s.Interval), week, runsOn, s.AtTimes}, true
	case gocron.MonthlyJobSchedule:
		month := func(date time.Time) int { return 12*date.Year() + int(date.Month()) }
		runsOn := func(date time.Time) bool {
			lastDay := date.AddDate(0, 1, -date.Day()).Day()
			return slices.Contains(s.Days, date.Day()) || slices.Contains(s.DaysFromEnd, date.Day()-lastDay-1)
		}
		return calendar{int(s.Interval), month, runsOn, s.AtTimes}, true
	}
	return calendar{}, false
}

// maxDays bounds the search for a tick.
const maxDays = 20 * 365

// previous returns the tick before the tick next, or the zero time if there is none.
func (c calendar) previous(next time.Time) time.Time {
	last := time.Date(next.Year(), next.Month(), next.Day(), 0, 0, 0, 0, time.UTC)
	for days := range maxDays {
		date := last.AddDate(0, 0, -days)
		skipped := (c.period(last)-c.period(date))%max(c.interval, 1) != 0
		if skipped || !c.runsOn(date) {
			continue
		}
		var latest time.Time
		for _, at := range c.atTimes {
			tick := timeOn(date, at, next.Location())
			if !tick.Before(next) {
				break
			}
			if tick.After(latest) { // gocron omits the times that a delayed one has passed
				latest = tick
			}
		}
		if !latest.IsZero() {
			return latest
		}
	}
	return time.Time{}
}

// timeOn returns when gocron schedules the time of day at on date. If the clocks skip that time,
// it is delayed by the length of the change.
func timeOn(date, at time.Time, location *time.Location) time.Time {
	in := func(l *time.Location) time.Time {
		return time.Date(date.Year(), date.Month(), date.Day(), at.Hour(), at.Minute(), at.Second(), 0, l)
	}
	tick := in(location) // in a gap, this can be on either side of the change
	if delayed := in(time.FixedZone(tick.Zone())); delayed.After(tick) {
		return delayed.In(location)
	}
	return tick
}
