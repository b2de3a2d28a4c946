package simpage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
)

// Violation is a broken guarantee.
type Violation struct {
	Check string // the name of the guarantee, such as "exclusion"
	At    time.Duration
	Text  string
}

func (v Violation) isOverlap() bool {
	return v.Check == sim.Exclusion.String() || v.Check == sim.Sharing.String()
}

// guarantees states what each check guarantees.
var guarantees = map[string]string{
	"exclusion":     "only one client holds a lock at a time",
	"sharing":       "a reader and a writer never hold a lock at the same time",
	"order":         "a lease has a higher token than all earlier leases",
	"unique":        "no two exclusive leases have the same token",
	"fence":         "fencing rejects the writes of an earlier holder",
	"remaining":     "a client relies on its lease no longer than the TTL allows",
	"left behind":   "a finished lease leaves nothing in the stores",
	"stray vote":    "a lease counts no late vote above its token",
	"after the end": "a lease that has ended stays inactive",
	"messages":      "a client sends a bounded number of requests",
	"progress":      "locking resumes after the faults end",
	"starved":       "a waiter gets the lock within the configured time",
	"stale":         "a resource accepts no write after one with a higher token",
	"forged":        "a client writes only with its own tokens",
}

// The severities of outcomes, events and marks. Each is also a CSS class, and only bad is red.
const (
	good = "good"
	warn = "warn" // a fault or a failure that breaks no guarantee
	bad  = "bad"  // a violation, which includes an accepted stale write
)

// outcome states whether a run kept its guarantees.
type outcome struct {
	Severity string
	Headline string
	Details  []string
}

// outcome covers the whole trace, so that drawing a part of it never hides a violation.
func (p *diagram) outcome(s *Show) outcome {
	o := outcome{Severity: good, Headline: "No guarantee was broken"}
	if s.To > 0 && s.To < p.t.Config.Duration { // the run may have been stopped there
		o.Headline += " in the first " + seconds(s.To)
	}
	broken := firstOfEachCheck(p.w.violations)
	var names []string
	for _, v := range broken {
		names = append(names, v.Check)
		o.Details = append(o.Details, fmt.Sprintf("“%s” means that %s. It was broken %s: %s.", v.Check, guarantees[v.Check], p.when(v.At), v.Text))
	}
	stale, resource := p.staleWrite()
	if stale != "" {
		o.Details = append(o.Details, stale)
	}
	overlap := slices.IndexFunc(p.warningMarks, func(w warning) bool { return w.severity == warn })
	if overlap >= 0 {
		o.Details = append(o.Details, fmt.Sprintf("Leases overlap %s. That is not counted as a violation, because %s.",
			p.when(p.warningMarks[overlap].from), overlapExcuse(p.t)))
	}
	switch {
	case len(broken) == 1:
		o.Severity, o.Headline = bad, "A guarantee was broken: "+names[0]
	case len(broken) > 1:
		o.Severity, o.Headline = bad, "Guarantees were broken: "+strings.Join(names, ", ")
	case stale != "":
		o.Severity, o.Headline = bad, "The lock kept its guarantees, but "+resource+" accepted a stale write"
	case s.Inconclusive != "":
		o.Severity, o.Headline = warn, "Inconclusive: "+s.Inconclusive
	case overlap >= 0:
		o.Severity, o.Headline = warn, o.Headline+", but leases overlap"
	}
	return o
}

// firstOfEachCheck returns the earliest violation of each guarantee, in chronological order.
func firstOfEachCheck(all []Violation) (first []Violation) {
	byTime := func(a, b Violation) int { return cmp.Compare(a.At, b.At) }
	for _, v := range slices.SortedStableFunc(slices.Values(all), byTime) {
		if !slices.ContainsFunc(first, func(f Violation) bool { return f.Check == v.Check }) {
			first = append(first, v)
		}
	}
	return first
}

// when describes a time, which may be outside the diagram.
func (p *diagram) when(at time.Duration) string {
	if !p.shows(at, at) {
		return "at " + seconds(at) + ", outside the part shown"
	}
	return "at " + seconds(at)
}

// staleWrite describes the first stale write that was accepted, and names the resource. It prefers the
// resource with fencing, where such a write matters more. Both results are empty if there is none.
func (p *diagram) staleWrite() (text, resource string) {
	resource = "the resource with fencing"
	first := slices.IndexFunc(p.t.Events, func(e sim.Event) bool { return isStaleWrite(&e) && e.Fenced })
	if first < 0 {
		resource = "the resource without fencing"
		first = slices.IndexFunc(p.t.Events, func(e sim.Event) bool { return isStaleWrite(&e) })
	}
	if first < 0 {
		return "", ""
	}
	e := &p.t.Events[first]
	text = fmt.Sprintf("A write of %s was accepted by %s %s, after a later holder had written.", p.t.ClientName(e.Client), resource, p.when(e.At))
	if !e.Fenced && !p.t.Config.IsRedlock() {
		text += " The resource with fencing accepted no stale write."
	}
	return text, resource
}

// violatedAt reports whether a guarantee was broken at the given time.
func (w *describer) violatedAt(at time.Duration, check string) bool {
	return slices.ContainsFunc(w.violations, func(v Violation) bool { return v.At == at && v.Check == check })
}

func isStaleWrite(e *sim.Event) bool { return e.What == sim.WriteDone && e.Stale }

// overlapExcuse explains why leases may overlap without a violation.
func overlapExcuse(t *sim.Trace) string {
	if t.Config.Rule == nil { // the trace comes from logs
		return "the overlap is within the clock skew, or the first holder may already have stopped"
	}
	return "exclusion is not guaranteed when a lock is forced or a clock is too inaccurate"
}

// severity classifies an event. It is empty for routine events.
func severity(e *sim.Event) string {
	switch {
	case e.What == sim.Breaks, isStaleWrite(e):
		return bad
	case e.What == sim.FaultOn, e.What == sim.Loses, e.What == sim.Fails:
		return warn
	case e.What == sim.Acquires, e.What == sim.WriteFails:
		return good
	}
	return ""
}
