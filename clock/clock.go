// Package clock provides the monotonic clocks that measure lease validity. Only the difference
// between two readings of a [Clock] is meaningful:
//
//	c := clock.System()
//	start := c.Now()
//	work()
//	fmt.Println("took", c.Now().Sub(start))
//
// Locks use [System]. Unlike time.Since on most systems, it keeps running during system suspend, so a
// laptop that wakes after an hour finds its leases expired. [Default] replaces it with [Go] in a
// testing/synctest bubble. [Manual] and [Drift] are for tests.
package clock

import (
	"sync/atomic"
	"time"
)

// Instant is a reading of a [Clock], in nanoseconds since some origin of that clock.
// Instants of different clocks cannot be compared.
type Instant int64

// Add returns t+d, or the nearest Instant if that is out of range.
func (t Instant) Add(d time.Duration) Instant {
	s := t + Instant(d)
	switch {
	case d > 0 && s < t:
		return 1<<63 - 1
	case d < 0 && s > t:
		return -1 << 63
	}
	return s
}

// Sub returns t-u, or the nearest Duration if that is out of range.
func (t Instant) Sub(u Instant) time.Duration {
	d := t - u
	switch {
	case t < u && d > 0:
		return -1 << 63
	case t > u && d < 0:
		return 1<<63 - 1
	}
	return time.Duration(d)
}

// Clock is a time source for locks and stores. It must be safe for concurrent use.
type Clock interface {
	// Now returns the current reading, which never decreases.
	Now() Instant
}

// Go returns a clock based on time.Now, for use in testing/synctest bubbles. Elsewhere prefer
// [System], because on most systems Go's monotonic clock stops during suspend.
func Go() Clock { return goClock{origin: time.Now()} }

type goClock struct{ origin time.Time }

func (c goClock) Now() Instant { return Instant(time.Since(c.origin)) }

// Manual is a clock that moves only when [Manual.Advance] is called. The zero value is ready to
// use and safe for concurrent use. It fires no timers, so it suits code that only reads the time,
// such as the memory store. A Locker would wait forever.
type Manual struct{ now atomic.Int64 }

// Now returns the current reading.
func (m *Manual) Now() Instant { return Instant(m.now.Load()) }

// Advance moves the clock forward by d. It panics if d is negative.
func (m *Manual) Advance(d time.Duration) {
	if d < 0 {
		panic("clock: negative duration passed to Manual.Advance")
	}
	m.now.Add(int64(d))
}

// Drift returns a skewed clock that starts offset ahead of c and runs at rate times its speed. A
// rate of 1.01 is 1% fast. Drift panics if rate is negative.
func Drift(c Clock, rate float64, offset time.Duration) Clock {
	if rate < 0 {
		panic("clock: negative rate passed to Drift")
	}
	return drift{clock: c, origin: c.Now(), rate: rate, offset: offset}
}

type drift struct {
	clock  Clock
	origin Instant
	rate   float64
	offset time.Duration
}

func (d drift) Now() Instant {
	gone := d.clock.Now().Sub(d.origin)
	return d.origin.Add(time.Duration(float64(gone) * d.rate)).Add(d.offset)
}
