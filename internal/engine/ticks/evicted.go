package ticks

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// A job's history has room only for its recent ticks, the names of its completed runs, but an older tick must not run
// again either. This file summarizes the evicted ticks as ranges. For example, a daily job has evicted "2025-01-01" to
// "2025-06-30". A request for "2025-03-15" falls into that range, and is rejected as too old.
//
// That works only for an ordered series: names that differ in one counter, which keeps rising or falling. A range of
// random IDs would also cover future ones. Such a tick gets a receipt instead, which is a stored value of its own.

// Evicted summarizes the ticks that were evicted from a [History] as ranges of names. The ranges
// may also cover ticks that never ran. It omits the ticks that have a receipt.
//
// The first line is the oldest tick that the history retained at the last update. Each following
// pair of lines is the first and last name of a range. An optional last line has one byte for each range,
// which is orderedMark if the range is ordered. A client that does not know this line ignores and drops it.
type Evicted string

const (
	// maxRanges is how many ranges of the longest names fit into a value.
	maxRanges = 15

	orderedMark, unknownMark = 'o', '?'
)

type nameRange struct {
	first, last name
	ordered     bool // it has only ticks of one series, which is known to be ordered
}

func (e Evicted) parse() (oldest string, ranges []nameRange) {
	lines := strings.Split(string(e), "\n")
	marks := ""
	if len(lines)%2 == 0 {
		marks = lines[len(lines)-1]
	}
	for i := 1; i+1 < len(lines); i += 2 {
		ordered := len(ranges) < len(marks) && marks[len(ranges)] == orderedMark
		ranges = append(ranges, nameRange{parseName(lines[i]), parseName(lines[i+1]), ordered})
	}
	return lines[0], ranges
}

// BeforeAdd returns e extended by the ordered ticks that h.Add(tick) evicts, as far as it has room for their
// series. h must not contain tick.
//
// If h is full and lacks the oldest tick that e knows of, ticks were evicted without a summary.
// Their names are lost, so they are assumed to precede the oldest tick of h in its series.
func (e Evicted) BeforeAdd(h History, tick string) Evicted {
	oldest, ranges := e.parse()
	retained := h.Add(tick).List()
	if h.Full() && !h.Has(oldest) {
		ranges, _ = compact(append(ranges, unrecorded(h.List(), parseName(oldest))), retained, maxRanges)
	}
	for _, text := range h.evicts(tick) {
		if direction(append([]string{tick}, h.List()...), text) == 0 {
			continue // its series is not ordered, so it gets a receipt
		}
		extended := append(slices.Clone(ranges), nameRange{parseName(text), parseName(text), true})
		if extended, exact := compact(extended, retained, maxRanges-1); exact { // an unrecorded range must not displace a series
			ranges = extended
		}
	}
	lines := []string{retained[len(retained)-1]}
	var marks []byte
	for i, r := range ranges {
		lines, marks = append(lines, r.first.text, r.last.text), append(marks, unknownMark)
		if r.ordered {
			marks[i] = orderedMark
		}
	}
	if len(marks) > 0 {
		lines = append(lines, string(marks))
	}
	return Evicted(strings.Join(lines, "\n"))
}

// NeedReceipts returns the ticks that h.Add(tick) evicts and e does not record. e is the result of BeforeAdd.
func (e Evicted) NeedReceipts(h History, tick string) []string {
	_, ranges := e.parse()
	return slices.DeleteFunc(h.evicts(tick), func(text string) bool {
		n := parseName(text)
		return slices.ContainsFunc(ranges, func(r nameRange) bool { return r.ordered && r.contains(n) && r.within(n) })
	})
}

// unrecorded returns the range from since to the oldest tick of a history. If since is empty or
// belongs to another series, the range starts at the beginning of the series.
func unrecorded(recentFirst []string, since name) nameRange {
	oldest := parseName(recentFirst[len(recentFirst)-1])
	if since.pattern != oldest.pattern {
		since = oldest.withDigits('0')
		if direction(recentFirst, oldest.text) < 0 {
			since = oldest.withDigits('9')
		}
	}
	if since.compare(oldest) > 0 {
		return nameRange{first: oldest, last: since}
	}
	return nameRange{first: since, last: oldest}
}

// compact sorts ranges and merges them until at most limit remain. It closes the gaps with
// the fewest retained ticks, preferably within a series. New ticks appear next to recent ones, so
// they stay outside the ranges even if the job once ran for a date far in the future.
//
// exact is false if it had to merge an ordered series with other names, or to cover one of its retained ticks.
func compact(ranges []nameRange, retained []string, limit int) (_ []nameRange, exact bool) {
	decides := map[nameRange]int{} // 1 if Classify rejects the ticks in a range
	for _, r := range ranges {
		if r.ordered || (r.within(r.first) && direction(retained, r.first.text) != 0) {
			decides[r] = 1
		}
	}
	// Ranges that decide nothing come first, and those of one series are adjacent. Only neighbors are merged.
	slices.SortFunc(ranges, func(a, b nameRange) int {
		first, _ := locate(a.first.text)
		second, _ := locate(b.first.text)
		return cmp.Or(decides[a]-decides[b], strings.Compare(first.prefix, second.prefix), strings.Compare(first.suffix, second.suffix),
			a.first.compare(b.first))
	})
	sorted := make([]name, len(retained))
	for i, tick := range retained {
		sorted[i] = parseName(tick)
	}
	slices.SortFunc(sorted, name.compare)
	rank := func(n name) int {
		i, _ := slices.BinarySearchFunc(sorted, n, name.compare)
		return i
	}
	for exact = true; len(ranges) > limit; {
		best, lowest := 0, math.MaxInt
		for i := range len(ranges) - 1 {
			from, to := ranges[i].last, ranges[i+1].first
			cost := len(retained) + 1      // different series are merged last
			if decides[ranges[i+1]] == 0 { // and neither does its predecessor
				cost = 0
			} else if ranges[i].within(to) && ranges[i+1].within(to) { // the cost is the number of retained ticks in the gap
				gap := sorted[min(rank(from), rank(to)):rank(to)]
				cost = len(slices.DeleteFunc(slices.Clone(gap), func(n name) bool { return !sameSeries(n, to) }))
			}
			if cost < lowest {
				best, lowest = i, cost
			}
		}
		exact = exact && lowest == 0
		merged := ranges[best].merge(ranges[best+1])
		ranges[best], decides[merged] = merged, decides[ranges[best+1]]
		ranges = slices.Delete(ranges, best+1, best+2)
	}
	return ranges, exact
}

// merge returns the range that covers r and next.
func (r nameRange) merge(next nameRange) nameRange {
	oneSeries := r.within(r.first) && next.within(r.first)
	return nameRange{
		first:   slices.MinFunc([]name{r.first, next.first}, name.compare),
		last:    slices.MaxFunc([]name{r.last, next.last}, name.compare),
		ordered: oneSeries && (r.ordered || next.ordered),
	}
}

// Class says what is known about a tick that is not in the history and has no receipt.
type Class uint8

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
		if !r.contains(n) || (r.ordered && !r.within(n)) {
			continue
		}
		if r.ordered || (r.within(n) && direction(h.List(), tick) != 0) {
			return TooOld
		}
		class = Uncertain
	}
	return class
}

// within reports whether both ends of r belong to the series of n.
func (r nameRange) within(n name) bool { return sameSeries(r.first, n) && sameSeries(r.last, n) }

func (r nameRange) contains(n name) bool { return r.first.compare(n) <= 0 && n.compare(r.last) <= 0 }
