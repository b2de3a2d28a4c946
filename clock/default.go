package clock

import "time"

// Default returns [System], or [Go] if it is called in a testing/synctest bubble. A Locker, memstore and kvstore all use it,
// because they must agree: if only the store followed a bubble, time.Sleep(time.Minute) would expire a lock that its holder
// still considers valid.
func Default() Clock {
	if isBubbleTime(time.Now()) {
		return Go()
	}
	return System()
}

// A bubble's time starts in firstBubbleYear. Until lastMonotonicYear, a time.Time has room for a monotonic reading.
const firstBubbleYear, lastMonotonicYear = 2000, 2156

// isBubbleTime reports whether now, a result of time.Now, comes from a bubble. Go has no API for this, but time.Now omits the
// monotonic reading there. Go does not promise that, so tests check it. Outside a bubble, the reading is missing only if the
// wall clock is before 1885 or after lastMonotonicYear, and a machine with such a clock must still get [System].
func isBubbleTime(now time.Time) bool {
	year, hasMonotonic := now.UTC().Year(), now != now.Round(0)
	return !hasMonotonic && firstBubbleYear <= year && year <= lastMonotonicYear
}
