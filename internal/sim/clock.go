package sim

import (
	"math/bits"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// machineClock is the clock of one machine. Its rate is constant between two adjustments.
type machineClock struct {
	at      time.Duration // true time of the last adjustment
	reading int64         // the reading at that time, in nanoseconds
	rate    uint64        // in ppm of true time
}

const million = 1_000_000

func (t *machineClock) now(at time.Duration) int64 {
	return t.reading + scale(int64(at-t.at), t.rate, million)
}

// trueTimeOf returns the first true time at which the clock shows at least reading.
func (t *machineClock) trueTimeOf(reading int64) time.Duration {
	left := reading - t.reading
	switch {
	case left <= 0:
		return t.at
	case t.rate == 0 || left > int64(1)<<61:
		return never
	}
	d := scale(left, million, t.rate)
	for t.now(t.at+time.Duration(d)) < reading {
		d++
	}
	return t.at + time.Duration(d)
}

// adjust makes the clock jump, and then run at another rate.
func (t *machineClock) adjust(at, jump time.Duration, parts uint64) {
	t.reading = t.now(at) + int64(jump)
	t.at, t.rate = at, parts
}

// scale returns d*num/den, rounded down, for d >= 0.
func scale(d int64, num, den uint64) int64 {
	if num == den {
		return d
	}
	hi, lo := bits.Mul64(uint64(d), num)
	q, _ := bits.Div64(hi, lo, den)
	return int64(q)
}

// instant returns the reading as a clock.Instant.
func (t *machineClock) instant(at time.Duration) clock.Instant { return clock.Instant(t.now(at)) }

// due returns the true time at which the clock reaches i.
func (t *machineClock) due(i clock.Instant) time.Duration {
	if i == core.Never {
		return never
	}
	return t.trueTimeOf(int64(i))
}
