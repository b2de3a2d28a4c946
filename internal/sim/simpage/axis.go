package simpage

import (
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
)

// axis maps time to horizontal positions. It is even for a short run. For a longer one, it
// compresses idle periods, and periods with only renewals or waiting, so that millisecond messages
// remain visible next to leases that last seconds.
type axis struct {
	at   []time.Duration // event times in ascending order
	x    []float64       // the positions of these moments
	even bool            // every second has the same width
}

// These are the largest and smallest scales for busy periods, in pixels per second. An idle period
// uses the same scale for its first idleAfter, and is compressed after that.
const (
	maxPixels   = 340.0
	minPixels   = 170.0
	screenWidth = 1085.0
	idleAfter   = 150 * time.Millisecond
	idleScale   = 0.3
)

// A period of routine events grows logarithmically once it is wider than maxRoutineWidth. The
// threshold is lowered if the diagram would not fit on a screen.
const (
	maxRoutineWidth = 1.5
	minRoutineWidth = 0.15
)

// maxEven is the longest time that is legible on one screen without compression.
const maxEven = 9 * time.Second

// newAxis returns the axis for the events between two times. The events are in chronological order.
func newAxis(events []sim.Event, from, to time.Duration) *axis {
	if length := to - from; length > 0 && length <= maxEven {
		return &axis{at: []time.Duration{from, to}, x: []float64{0, min(maxPixels*length.Seconds(), screenWidth)}, even: true}
	}
	a := drawAxis(events, from, to, maxRoutineWidth)
	for routine := maxRoutineWidth; a.width()*minPixels > screenWidth && routine > minRoutineWidth; {
		routine *= 0.8
		a = drawAxis(events, from, to, routine)
	}
	scale := max(min(maxPixels, screenWidth/max(a.width(), 0.1)), minPixels)
	for i := range a.x {
		a.x[i] *= scale
	}
	return a
}

// drawAxis returns an axis whose unit is a busy second.
func drawAxis(events []sim.Event, from, to time.Duration, routine float64) *axis {
	a := &axis{at: []time.Duration{from}, x: []float64{0}}
	lastNotable := 0 // index of the latest non-routine moment
	add := func(at time.Duration, notable bool) {
		last := len(a.at) - 1
		if gap := at - a.at[last]; gap > 0 {
			width := min(gap, idleAfter).Seconds() + idleScale*max(gap-idleAfter, 0).Seconds()
			a.at, a.x = append(a.at, at), append(a.x, a.x[last]+width)
			last++
		}
		if notable {
			a.compress(lastNotable, routine)
			lastNotable = last
		}
	}
	for i := range events {
		if at := events[i].At; at <= to {
			add(at, !isRoutine(&events[i]))
		}
	}
	add(to, true)
	return a
}

// compress compresses everything from the moment with index i on if it is wider than limit.
func (a *axis) compress(i int, limit float64) {
	from := a.x[i]
	width := a.width() - from
	if width <= limit {
		return
	}
	part := limit * (1 + math.Log(width/limit)) / width
	for ; i < len(a.x); i++ {
		a.x[i] = from + (a.x[i]-from)*part
	}
}

// isRoutine reports whether an event is repetitive and changes no visible state.
func isRoutine(e *sim.Event) bool {
	switch e.What {
	case sim.Retries, sim.Renews, sim.Misses, sim.Hears:
		return true
	}
	return isMessageEvent(e)
}

// isMessageEvent reports whether an event is a step of a request or of its response.
func isMessageEvent(e *sim.Event) bool { return e.What <= sim.TimedOut }

// place returns the position of a moment, or the nearest end of the axis.
func (a *axis) place(at time.Duration) float64 {
	last := len(a.at) - 1
	switch {
	case at <= a.at[0]:
		return 0
	case at >= a.at[last]:
		return a.x[last]
	}
	i, found := slices.BinarySearch(a.at, at)
	if !found {
		i--
	}
	part := float64(at-a.at[i]) / float64(a.at[i+1]-a.at[i])
	return a.x[i] + part*(a.x[i+1]-a.x[i])
}

// shows reports whether an interval overlaps the axis.
func (a *axis) shows(from, to time.Duration) bool { return to >= a.at[0] && from <= a.at[len(a.at)-1] }

func (a *axis) width() float64 { return a.x[len(a.x)-1] }

// ticks returns as many time labels as fit, preferring round values.
func (a *axis) ticks() []time.Duration {
	var out []time.Duration
	room := rowPacker{}
	for _, every := range []time.Duration{10 * time.Minute, time.Minute, 10 * time.Second, 5 * time.Second, time.Second, time.Second / 2} {
		for at := (a.at[0] + every - 1) / every * every; at <= a.at[len(a.at)-1]; at += every {
			half := textWidth(seconds(at))/2 + 5
			if row, _ := room.put(1, span{a.place(at) - half, a.place(at) + half}); row == 0 {
				out = append(out, at)
			}
		}
	}
	return out
}
