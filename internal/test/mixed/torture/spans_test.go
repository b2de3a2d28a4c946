//go:build linux

package torture

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// spans is a sorted list of disjoint intervals.
type spans []span

func fromTo(from, until clock.Instant) span { return span{From: from, Until: until} }

// touches reports whether any of the intervals overlaps another one.
func (s spans) touches(o span) bool {
	i, _ := slices.BinarySearchFunc(s, o.From, func(piece span, at clock.Instant) int { return cmp.Compare(piece.Until, at) })
	return i < len(s) && s[i].From <= o.Until
}

// within returns how much of a window the intervals cover.
func (s spans) within(window span) (covered time.Duration) {
	for _, piece := range s {
		covered += max(0, min(piece.Until, window.Until).Sub(max(piece.From, window.From)))
	}
	return covered
}

// total returns the combined length of the intervals.
func (s spans) total() (sum time.Duration) {
	for _, piece := range s {
		sum += piece.Duration()
	}
	return sum
}

// union returns the time that any of the intervals covers.
func union(all spans) spans {
	slices.SortFunc(all, func(a, b span) int { return int(a.From - b.From) })
	var out spans
	for _, s := range all {
		if last := len(out) - 1; last >= 0 && s.From <= out[last].Until {
			out[last].Until = max(out[last].Until, s.Until)
		} else {
			out = append(out, s)
		}
	}
	return out
}

// without returns the time in s and not in o.
func (s spans) without(o spans) spans {
	var out spans
	for _, piece := range s {
		for len(o) > 0 && o[0].Until < piece.From {
			o = o[1:]
		}
		for _, cut := range o {
			if cut.From > piece.Until {
				break
			}
			if cut.From > piece.From {
				out = append(out, fromTo(piece.From, cut.From))
			}
			piece.From = cut.Until
		}
		if piece.From < piece.Until {
			out = append(out, piece)
		}
	}
	return out
}

// atLeast returns the time that at least n of the intervals cover.
func atLeast(n int, all []span) spans {
	type edge struct {
		at   clock.Instant
		more int
	}
	var edges []edge
	for _, s := range all {
		edges = append(edges, edge{s.From, 1}, edge{s.Until, -1})
	}
	slices.SortFunc(edges, func(a, b edge) int { return int(a.at - b.at) })
	var out spans
	depth := 0
	for _, e := range edges {
		if before := depth; e.more > 0 && before == n-1 {
			out = append(out, span{From: e.at})
		} else if e.more < 0 && before == n {
			out[len(out)-1].Until = e.at
		}
		depth += e.more
	}
	return union(out)
}
