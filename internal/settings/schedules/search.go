package schedules

import "time"

// maxGap exceeds the longest gap in a crontab, which is eight years for 29 February.
const maxGap = 20 * 365 * 24 * time.Hour

// Previous returns the last tick before t, or the zero time if there is none. next returns the
// first tick after its argument, or the zero time. Ticks must be at least a second apart.
func Previous(next func(time.Time) time.Time, t time.Time) time.Time {
	hasTickAfter := func(from time.Time) bool {
		tick := next(from)
		return !tick.IsZero() && tick.Before(t)
	}
	span := time.Second
	for !hasTickAfter(t.Add(-span)) {
		span *= 2
		if span > maxGap {
			return time.Time{}
		}
	}
	from := t.Add(-span) // the tick is after from, and at most span later
	for span > time.Second {
		span /= 2
		if hasTickAfter(from.Add(span)) {
			from = from.Add(span)
		}
	}
	return next(from)
}
