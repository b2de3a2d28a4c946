package locklog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// MaxFindings is the maximum length of [Verdict.Findings] and of [Verdict.Unclear].
const MaxFindings = 20

// Verdict is the result of checking logs.
type Verdict struct {
	// Findings are definite violations, most severe first: concurrent holders or a fencing token
	// that is too low. Only the most severe is reported for each pair of leases.
	Findings []Finding
	// Unclear lists overlaps in which the first holder may already have exited or been released,
	// because no later line shows it holding the lock.
	Unclear []Finding
	// MoreFindings and MoreUnclear count the cases that did not fit in those lists.
	MoreFindings, MoreUnclear int64
	// Close is the number of apparent overlaps that are within the clock skew, and Longest is the
	// longest of them.
	Close   int
	Longest time.Duration
	// Late is the number of jobs that detected the loss of their lock only after the next job had
	// started, for example after a pause. LateBy is the longest such delay.
	Late   int
	LateBy time.Duration

	Gaps     []Gap // if there are any, the absence of findings proves nothing
	Leases   int
	Names    int
	From, To time.Time // times of the first and last lines about a held lock
}

// Finding is a violation.
type Finding struct {
	Check   string // exclusion, sharing, order or unique, see quorumsim.Violation
	Key     string
	At      time.Time     // when the second holder acquired the lock
	For     time.Duration // how long both held the lock, according to the logs
	Holders [2]Holder     // the earlier one first
}

// Holder is one of the two holders in a [Finding].
type Holder struct {
	Label  string // empty if the log lacks the line that names it
	Token  int64
	Shared bool
	From   Place
	Since  time.Time
	Last   Place // the line that reports the lease's end, or the last one that shows it held
	Until  time.Time
	Ended  string // the message of that line, and its error
}

// Judge checks the logs for concurrent holders. skew is the maximum clock skew between machines;
// shorter overlaps are not findings.
func (l *Logs) Judge(skew time.Duration) *Verdict {
	v := &Verdict{Gaps: slices.Clone(l.gaps)}
	if l.from != 0 {
		v.From, v.To = time.Unix(0, l.from), time.Unix(0, l.to)
	}
	keys := map[string][]*leaseLog{}
	for id, lease := range l.leases {
		keys[id.key] = append(keys[id.key], lease)
	}
	v.Names = len(keys)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		var all []span
		for _, lease := range keys[key] {
			all = append(all, lease.spans(key)...)
		}
		slices.SortFunc(all, func(a, b span) int {
			return cmp.Or(cmp.Compare(a.from.at, b.from.at), cmp.Compare(a.from.token, b.from.token),
				cmp.Compare(a.from.File, b.from.File), cmp.Compare(a.from.Line, b.from.Line))
		})
		v.Leases += len(all)
		v.checkLock(all, skew)
	}
	return v
}

func (s *span) holder() Holder {
	last := s.to
	if last.at == 0 {
		last = s.latest()
	}
	h := Holder{
		Label: s.from.holder, Token: s.from.token, Shared: s.from.shared, From: s.from.Place, Since: time.Unix(0, s.from.at),
		Last: last.Place, Until: time.Unix(0, s.certainUntil), Ended: last.message,
	}
	if _, reason, lost := strings.Cut(last.errorText, " lost: "); lost {
		h.Ended += ": " + reason
	}
	return h
}

// rank orders findings by severity; lower is more severe.
func (f Finding) rank() int {
	return slices.Index([]string{"exclusion", "sharing", "unique", "order"}, f.Check)
}

// summary names the violation.
func (f Finding) summary() string {
	switch {
	case f.Check == "unique":
		return "duplicate fencing token"
	case f.Check == "order":
		return "fencing token out of order"
	case f.For > 0:
		return fmt.Sprintf("two holders for %v", f.For.Round(time.Millisecond))
	}
	return "two holders"
}

const clockFormat = "15:04:05.000"

func (f Finding) String() string { return strings.Join(f.Lines(), "\n") }

// Lines describes the finding and its two holders. The lines contain unfiltered text from the logs.
func (f Finding) Lines() []string {
	lines := []string{fmt.Sprintf("%s  %q: %s", f.At.UTC().Format("2006-01-02 "+clockFormat), f.Key, f.summary())}
	for _, h := range f.Holders {
		label := cmp.Or(h.Label, "an unknown holder")
		if h.Shared {
			label += " (shared)"
		}
		lines = append(lines, fmt.Sprintf("  token %d, %s, %s to %s (%v to %v: %s)",
			h.Token, label, h.Since.UTC().Format(clockFormat), h.Until.UTC().Format(clockFormat), h.From, h.Last, h.Ended))
	}
	return lines
}
