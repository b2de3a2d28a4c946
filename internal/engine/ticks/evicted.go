package ticks

import (
	"math"
	"slices"
	"strings"
)

// Evicted summarizes the ticks that were evicted from a [History] as ranges of names. The ranges
// may also cover ticks that never ran.
//
// The first line is the oldest tick that the history retained at the last update. Each following
// pair of lines is the first and last name of a range.
type Evicted string

// maxRanges is how many ranges of the longest names fit into a value.
const maxRanges = 15

type nameRange struct{ first, last name }

func (e Evicted) parse() (oldest string, ranges []nameRange) {
	lines := strings.Split(string(e), "\n")
	for i := 1; i+1 < len(lines); i += 2 {
		ranges = append(ranges, nameRange{parseName(lines[i]), parseName(lines[i+1])})
	}
	return lines[0], ranges
}

// BeforeAdd returns e extended by the ticks that h.Add(tick) evicts. h must not contain tick.
//
// If h is full and lacks the oldest tick that e knows of, ticks were evicted without a summary.
// Their names are lost, so they are assumed to precede the oldest tick of h in its series.
func (e Evicted) BeforeAdd(h History, tick string) Evicted {
	oldest, ranges := e.parse()
	names := append([]name{parseName(tick)}, h.names()...)
	if h.Full() && !h.Has(oldest) {
		ranges = append(ranges, unrecorded(names[1:], parseName(oldest)))
	}
	retained := names[:len(h.Add(tick).List())]
	for _, n := range names[len(retained):] {
		ranges = append(ranges, nameRange{n, n})
	}
	lines := []string{retained[len(retained)-1].text}
	for _, r := range compact(ranges, retained) {
		lines = append(lines, r.first.text, r.last.text)
	}
	return Evicted(strings.Join(lines, "\n"))
}

// unrecorded returns the range from since to the oldest tick of a history. If since is empty or
// belongs to another series, the range starts at the beginning of the series.
func unrecorded(recentFirst []name, since name) nameRange {
	oldest := recentFirst[len(recentFirst)-1]
	if since.pattern != oldest.pattern {
		since = oldest.withDigits('0')
		if direction(recentFirst, oldest.pattern) < 0 {
			since = oldest.withDigits('9')
		}
	}
	if since.compare(oldest) > 0 {
		return nameRange{oldest, since}
	}
	return nameRange{since, oldest}
}

// compact sorts ranges and merges them until at most maxRanges remain. It closes the gaps with
// the fewest retained ticks, preferably within a series. New ticks appear next to recent ones, so
// they stay outside the ranges even if the job once ran for a date far in the future.
func compact(ranges []nameRange, retained []name) []nameRange {
	slices.SortFunc(ranges, func(a, b nameRange) int { return a.first.compare(b.first) })
	sorted := slices.Clone(retained)
	slices.SortFunc(sorted, name.compare)
	rank := func(n name) int {
		i, _ := slices.BinarySearchFunc(sorted, n, name.compare)
		return i
	}
	for len(ranges) > maxRanges {
		best, lowest := 0, math.MaxInt
		for i := range len(ranges) - 1 {
			from, to := ranges[i].last, ranges[i+1].first
			cost := 2 * (rank(to) - rank(from))
			if from.pattern != to.pattern {
				cost++
			}
			if cost < lowest {
				best, lowest = i, cost
			}
		}
		if last := ranges[best+1].last; last.compare(ranges[best].last) > 0 {
			ranges[best].last = last
		}
		ranges = slices.Delete(ranges, best+1, best+2)
	}
	return ranges
}

// Class says what is known about a tick that is not in the history.
type Class uint8

// The classes of ticks.
const (
	New       Class = iota // it was never evicted
	TooOld                 // it may have been evicted, and its series has moved past it
	Uncertain              // it may have been evicted, but new ticks of this job look the same
)

// Classify returns the class of a tick that h does not contain.
func (e Evicted) Classify(h History, tick string) Class {
	_, ranges := e.parse()
	n, class := parseName(tick), New
	for _, r := range ranges {
		if !r.contains(n) {
			continue
		}
		if r.first.pattern == r.last.pattern && sequential().MatchString(tick) && direction(h.names(), n.pattern) != 0 {
			return TooOld
		}
		class = Uncertain
	}
	return class
}

func (r nameRange) contains(n name) bool { return r.first.compare(n) <= 0 && n.compare(r.last) <= 0 }
