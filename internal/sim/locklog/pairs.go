package locklog

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/quorumlock/quorum/quorumsim"
)

// pair holds the indexes of two spans of one lock, in acquisition order.
type pair struct{ first, second int }

// lockCheck checks the spans of one lock. The number of overlapping pairs can be quadratic, so it
// counts them by binary search and visits only those that the verdict keeps.
type lockCheck struct {
	*Verdict
	all              []span // in acquisition order
	writers, readers []int  // ascending indexes of the exclusive and the shared spans
	skew             int64
	badTokens        map[pair]bool // pairs that are reported for their tokens
}

// checkLock checks the holders of one lock, which are in acquisition order.
func (v *Verdict) checkLock(all []span, skew time.Duration) {
	c := &lockCheck{Verdict: v, all: all, skew: int64(skew), badTokens: map[pair]bool{}}
	for i := range all {
		if all[i].from.shared {
			c.readers = append(c.readers, i)
		} else {
			c.writers = append(c.writers, i)
		}
	}
	for i := 1; i < len(all); i++ {
		first, next := &all[i-1], all[i].from.at
		isUnclear := first.certainUntil-c.skew <= next && next < first.possibleUntil-c.skew
		if late := time.Duration(first.to.at - next); strings.HasPrefix(first.to.message, "lock lost") && late > skew && !isUnclear {
			v.Late++
			v.LateBy = max(v.LateBy, late)
		}
	}
	c.checkTokens()
	for i := range all {
		c.checkSuccessors(i)
	}
}

// checkTokens reports duplicate and decreasing tokens, unless the pair has a more severe finding.
func (c *lockCheck) checkTokens() {
	for _, found := range quorumsim.Overlap(tokenHistory(c.all, time.Duration(c.skew))) {
		p := pair{min(found.Leases[0], found.Leases[1]) - 1, max(found.Leases[0], found.Leases[1]) - 1}
		if p.first < 0 { // an invalid record, such as one with a negative token
			continue
		}
		overlap := c.overlap(p)
		if overlap > c.skew || c.badTokens[p] { // Overlap reports "unique" before "order"
			continue
		}
		c.badTokens[p] = true
		if mayExceedSkew := c.all[p.second].from.at < c.all[p.first].possibleUntil-c.skew; overlap > 0 && !mayExceedSkew {
			c.Close-- // checkSuccessors counts the pair, but it is not ignored
		}
		c.MoreFindings++
		keep(&c.Findings, &c.MoreFindings, c.finding(found.Check, p), bySeverity)
	}
}

// checkSuccessors compares a span with the conflicting spans that were acquired after it.
func (c *lockCheck) checkSuccessors(i int) {
	s := &c.all[i]
	unclear := len(c.all) // the first span acquired while s may still have been held
	for _, others := range c.conflicting(s) {
		start, _ := slices.BinarySearch(others, i+1)
		certain, rest := c.splitAt(others[start:], s.certainUntil-c.skew)
		possible, rest := c.splitAt(rest, s.possibleUntil-c.skew)
		withinSkew, _ := c.splitAt(rest, s.certainUntil)

		c.MoreFindings += int64(len(certain))
		for _, j := range certain {
			kept := keep(&c.Findings, &c.MoreFindings, c.overlapFinding(pair{i, j}), bySeverity)
			if !kept {
				break // the rest are equally severe and later
			}
		}
		c.Close += len(withinSkew)
		if j, ok := c.firstUnreported(i, withinSkew); ok {
			c.Longest = max(c.Longest, time.Duration(c.overlap(pair{i, j})))
		}
		if j, ok := c.firstUnreported(i, possible); ok {
			unclear = min(unclear, j)
		}
	}
	if unclear < len(c.all) {
		c.MoreUnclear++
		keep(&c.Unclear, &c.MoreUnclear, c.overlapFinding(pair{i, unclear}), byTime)
	}
}

// conflicting returns the groups of spans that must not overlap with s.
func (c *lockCheck) conflicting(s *span) [][]int {
	if s.from.shared {
		return [][]int{c.writers}
	}
	return [][]int{c.writers, c.readers}
}

// splitAt separates the spans that were acquired before a time from the rest.
func (c *lockCheck) splitAt(spans []int, at int64) (before, rest []int) {
	n := sort.Search(len(spans), func(i int) bool { return c.all[spans[i]].from.at >= at })
	return spans[:n], spans[n:]
}

// firstUnreported returns the first of the spans that has no token finding with span i.
func (c *lockCheck) firstUnreported(i int, spans []int) (int, bool) {
	for _, j := range spans {
		if !c.badTokens[pair{i, j}] {
			return j, true
		}
	}
	return 0, false
}

// overlap returns how long the first holder certainly kept the lock after the second acquired it.
func (c *lockCheck) overlap(p pair) int64 {
	return c.all[p.first].certainUntil - c.all[p.second].from.at
}

func (c *lockCheck) overlapFinding(p pair) Finding {
	if c.all[p.first].from.shared || c.all[p.second].from.shared {
		return c.finding("sharing", p)
	}
	return c.finding("exclusion", p)
}

func (c *lockCheck) finding(check string, p pair) Finding {
	a, b := &c.all[p.first], &c.all[p.second]
	return Finding{
		Check: check, Key: a.key, At: time.Unix(0, b.from.at), For: time.Duration(max(min(a.certainUntil, b.certainUntil)-b.from.at, 0)),
		Holders: [2]Holder{a.holder(), b.holder()},
	}
}

// keep inserts f in a sorted list of at most MaxFindings entries, and reports whether it fits.
// unlisted counts the cases that are not in the list, and must already include f.
func keep(list *[]Finding, unlisted *int64, f Finding, compare func(a, b Finding) int) bool {
	i := len(*list)
	for i > 0 && compare(f, (*list)[i-1]) < 0 {
		i--
	}
	if i == MaxFindings {
		return false
	}
	if len(*list) < MaxFindings {
		*unlisted--
	}
	*list = slices.Insert((*list)[:min(len(*list), MaxFindings-1)], i, f)
	return true
}

func byTime(a, b Finding) int { return a.At.Compare(b.At) }

func bySeverity(a, b Finding) int { return cmp.Or(cmp.Compare(a.rank(), b.rank()), byTime(a, b)) }

// tokenHistory converts spans for the checker. Each lease ends as soon as it starts, so the checker
// finds no overlaps. Each acquisition is widened by skew, so clock differences cannot reorder tokens.
func tokenHistory(all []span, skew time.Duration) quorumsim.History {
	epoch := all[0].from.at - int64(time.Hour)
	for i := range all {
		if at := all[i].from.requestedAt; at > 0 {
			epoch = min(epoch, at-int64(time.Hour))
		}
	}
	since := func(at int64) time.Duration { return time.Duration(at - epoch) }
	h := make(quorumsim.History, 0, 3*len(all))
	for i := range all {
		s := &all[i]
		e := quorumsim.Event{Key: s.key, Lease: i + 1, Shared: s.from.shared, Token: s.from.token}
		if s.from.requestedAt > 0 {
			e.What, e.At = quorumsim.Asks, since(s.from.requestedAt)-skew/2
			h = append(h, e)
		}
		e.What, e.At = quorumsim.Acquires, since(s.from.at)+skew/2
		h = append(h, e)
		e.What = quorumsim.Releases
		h = append(h, e)
	}
	slices.SortStableFunc(h, func(a, b quorumsim.Event) int { return cmp.Compare(a.At, b.At) })
	return h
}
