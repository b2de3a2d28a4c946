package clock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestDefaultIsSystemOutsideABubble(t *testing.T) {
	if got := Default(); got != System() {
		t.Errorf("Default() is a %T, want the system clock", got)
	}
}

// This test fails if a release of Go gives the time of a bubble a monotonic reading, or an earlier start.
func TestDefaultFollowsABubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const step = 50 * 365 * 24 * time.Hour
		for range 4 {
			c, year := Default(), time.Now().UTC().Year()
			began := c.Now()
			time.Sleep(step)
			if got := c.Now().Sub(began); got != step || c == System() {
				t.Errorf("the default clock of the year %d is a %T and advanced by %v, want Go's clock and %v", year, c, got, step)
			}
		}
	})
}

// This test fails if a release of Go narrows the range of years with a monotonic reading. Time.Add drops the reading
// outside that range, as time.Now does.
func TestWrongWallClockIsNotMistakenForABubble(t *testing.T) {
	now := time.Now()
	for year := 1800; year < 2250; year++ {
		for _, wall := range []time.Time{
			time.Date(year, time.January, 1, 0, 0, 0, 0, time.UTC),
			time.Date(year, time.December, 31, 23, 59, 59, 0, time.UTC),
		} {
			if isBubbleTime(now.Add(wall.Sub(now))) {
				t.Errorf("a machine whose clock reads %v would ignore suspend", wall)
			}
		}
	}
}
