// Package schedules computes the times at which a job is due, so that the CLI and the adapters for
// Go schedulers agree on its ticks.
package schedules

import "time"

// A Schedule returns the first time after t at which a job is due, or the zero time if there is
// none. It has the same method as the Schedule of robfig/cron.
type Schedule interface {
	Next(t time.Time) time.Time
}

// Interval is a schedule that fires at the multiples of a duration on the wall clock.
type Interval time.Duration

// Next implements [Schedule].
func (i Interval) Next(t time.Time) time.Time {
	return t.Truncate(time.Duration(i)).Add(time.Duration(i))
}

// EveryHour reports whether the bit set of a cron schedule's hours includes all of them. Such a
// schedule follows elapsed time when the clocks change, so it needs no [WallClock].
func EveryHour(hours uint64) bool {
	const all = 1<<24 - 1
	return hours&all == all
}

// WallClock is a schedule that fires once at each of its local times, even if the clocks change. A
// time that occurs twice counts the first time. One that is skipped is due when the clocks change.
type WallClock struct {
	Times    Schedule // the local times, represented in UTC
	Location *time.Location
}

// Next implements [Schedule]. As in robfig/cron, the location time.Local stands for that of t.
func (w WallClock) Next(t time.Time) time.Time {
	location := w.Location
	if location == time.Local {
		location = t.Location()
	}
	for reading := w.Times.Next(t.Add(offsetAt(t, location)).UTC()); !reading.IsZero(); reading = w.Times.Next(reading) {
		if at := firstReading(reading, location); at.After(t) {
			return at.In(t.Location())
		}
	}
	return time.Time{}
}

// BothPasses is a [WallClock] whose times count twice if they occur twice. Its Next needs a time in Location.
// robfig/cron's own schedule is no substitute: it can miss times if the clocks change at midnight or by half an hour.
type BothPasses WallClock

// Next implements [Schedule].
func (b BothPasses) Next(t time.Time) time.Time {
	first, offset := WallClock(b).Next(t), offsetAt(t.Add(24*time.Hour), t.Location())
	second := b.Times.Next(t.Add(offset).UTC()).Add(-offset).In(t.Location())
	if second.Before(first) && offsetAt(second, t.Location()) == offset {
		return second
	}
	return first
}

// firstReading returns the first time at which the clocks in location show reading or have passed it.
// time.Date does not guarantee which side of a change it selects.
func firstReading(reading time.Time, location *time.Location) time.Time {
	const day = 24 * time.Hour
	before, after := offsetAt(reading.Add(-day), location), offsetAt(reading.Add(day), location)
	for _, offset := range []time.Duration{before, after} {
		if at := reading.Add(-offset); offsetAt(at, location) == offset {
			return at
		}
	}
	change, _ := reading.Add(-before).In(location).ZoneBounds()
	return change
}

func offsetAt(t time.Time, location *time.Location) time.Duration {
	_, seconds := t.In(location).Zone()
	return time.Duration(seconds) * time.Second
}
