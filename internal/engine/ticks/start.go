package ticks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// Machines derive the name of a scheduled run, its tick, from their own clocks, and can disagree. For example, a daily
// job is started on two machines at about midnight. One reads 23:59:59 and the other 00:00:01, so they derive different
// days. Machines in different time zones disagree too. Both would run the job, so this file compares a run with the job's
// latest one. The CLI and the scheduler adapters pass the [Start] in a context, because Once has no public option for it.

// ErrOtherZone means that a machine in another time zone has already run a job for the current period.
var ErrOtherZone = errors.New("the machines use different time zones")

// Start describes how a machine derived a tick from its clock. Once stores the Start of a job's latest run.
type Start struct {
	Tick string
	// Neighbor is the adjacent tick if the run started within moments of their boundary.
	Neighbor string
	// From and Until are the time that the run accounts for, if the tick depends on the time zone of From.
	From, Until time.Time
}

// storedStart is the stored format of a Start. Times are in Unix seconds.
type storedStart struct {
	Tick     string `json:"tick"`
	Neighbor string `json:"neighbor"`
	From     int64  `json:"from"`
	Until    int64  `json:"until"`
	Offset   int    `json:"offset"` // of the time zone at From, in seconds east of UTC
}

type startKey struct{ job string }

// WithStart returns a context in which Locker.Once compares start with the latest run of job. Once sets
// the field Tick.
func WithStart(ctx context.Context, job string, start Start) context.Context {
	return context.WithValue(ctx, startKey{job}, start)
}

// StartOf returns the value that WithStart has set for job.
func StartOf(ctx context.Context, job string) (start Start, needed bool) {
	start, needed = ctx.Value(startKey{job}).(Start)
	return start, needed
}

// Replace returns the stored form of s, which replaces latest. A retry keeps the record of the first
// attempt, even across the boundary, because its own start says nothing about the schedule.
func (s Start) Replace(latest string) string {
	var first storedStart
	if json.Unmarshal([]byte(latest), &first) == nil && s.straddles(first) {
		return latest
	}
	if first.Tick == s.Tick {
		s.Neighbor = first.Neighbor
	}
	_, offset := s.From.Zone()
	text, _ := json.Marshal(storedStart{s.Tick, s.Neighbor, s.From.Unix(), s.Until.Unix(), offset}) // strings and numbers cannot fail
	return string(text)
}

// Repeats reports whether the latest run, given in its stored form, has completed the occasion of s
// under another tick. The error matches [ErrOtherZone] if the reason is the time zone.
func (s Start) Repeats(latest string, completed History) (bool, error) {
	var other storedStart
	if json.Unmarshal([]byte(latest), &other) != nil || !completed.Has(other.Tick) {
		return false, nil
	}
	overlaps := s.From.Unix() < other.Until && other.From < s.Until.Unix()
	ours := time.Unix(other.From, 0).In(s.From.Location())
	if _, offset := ours.Zone(); overlaps && offset != other.Offset {
		theirs := ours.In(time.FixedZone("", other.Offset))
		return true, fmt.Errorf("%w: tick %q in UTC%s overlaps tick %q, which has completed in UTC%s; use the same time zone on all machines",
			ErrOtherZone, s.Tick, ours.Format("-07:00"), other.Tick, theirs.Format("-07:00"))
	}
	return s.straddles(other), nil
}

// straddles reports whether s and other are moments apart, on either side of a boundary.
func (s Start) straddles(other storedStart) bool {
	return s.Neighbor == other.Tick && other.Neighbor == s.Tick
}
