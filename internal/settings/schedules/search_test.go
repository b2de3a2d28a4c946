package schedules

import (
	"testing"
	"time"
)

func TestSearchFindsUnevenTicks(t *testing.T) {
	midnight := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	var ticks []time.Time
	for _, d := range []time.Duration{0, time.Second, 2 * time.Second, time.Hour, 8 * 366 * 24 * time.Hour} {
		ticks = append(ticks, midnight.Add(d))
	}
	next := func(from time.Time) time.Time {
		for _, tick := range ticks {
			if tick.After(from) {
				return tick
			}
		}
		return time.Time{}
	}
	var want time.Time
	for _, tick := range ticks {
		if got := Previous(next, tick); !got.Equal(want) {
			t.Errorf("Previous(%v) = %v, want %v", tick, got, want)
		}
		want = tick
	}
}
