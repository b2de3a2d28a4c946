package simpage

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
)

// red matches an element that the style sheet colors red.
var red = regexp.MustCompile(`class="[^"]*\b(bad|broken)\b[^"]*"`)

func render(t *testing.T, s Show) string {
	t.Helper()
	var page bytes.Buffer
	if err := Page(&page, s); err != nil {
		t.Fatal(err)
	}
	return page.String()
}

// minute returns a trace in which client 0 holds the lock from 1 s to 20 s, followed by events.
func minute(events ...sim.Event) *sim.Trace {
	first := sim.Event{At: time.Second, What: sim.Acquires, Store: -1, Lease: 1, Until: 20 * time.Second}
	return &sim.Trace{Config: sim.Config{Clients: 2, Duration: time.Minute}, Events: append([]sim.Event{first}, events...)}
}

func TestOutcomeNamesEveryKindOfViolation(t *testing.T) {
	for c := sim.Exclusion; c <= sim.Starved; c++ {
		page := render(t, Show{
			Trace:      minute(sim.Event{At: 5 * time.Second, What: sim.Breaks, Client: -1, Store: -1}),
			Violations: []sim.Violation{{Checker: c, At: 5 * time.Second, Text: "the details"}},
		})
		named := strings.Contains(page, "A guarantee was broken: "+c.String()+"<")
		if !named || guarantees[c.String()] == "" || !strings.Contains(page, "broken at 5 s: the details") {
			t.Errorf("the page does not name and explain the violation of %q", c)
		}
	}
}

func TestOnlyViolationsAreRed(t *testing.T) {
	event := func(what sim.EventKind) sim.Event {
		return sim.Event{At: 5 * time.Second, What: what, Client: 1, Store: -1, Lease: 2, Until: time.Minute}
	}
	stale := event(sim.WriteDone)
	stale.Stale = true
	late := []Violation{{Check: "order", At: 50 * time.Second}, {Check: "unique", At: 40 * time.Second}, {Check: "order", At: 55 * time.Second}}
	for name, c := range map[string]struct {
		show Show
		want string
		red  bool
	}{
		"failures":        {Show{Trace: minute(event(sim.Fails), event(sim.Misses), event(sim.Loses), event(sim.WriteFails))}, "No guarantee was broken<", false},
		"allowed overlap": {Show{Trace: minute(event(sim.Acquires))}, "No guarantee was broken, but leases overlap", false},
		"inconclusive":    {Show{Trace: minute(event(sim.Acquires)), Inconclusive: "a reason"}, "Inconclusive: a reason", false},
		"partial run":     {Show{Trace: minute(), To: 10 * time.Second}, "No guarantee was broken in the first 10 s", false},
		"stale write":     {Show{Trace: minute(stale)}, "but the resource without fencing accepted a stale write", true},
		"several":         {Show{Trace: minute(), External: late}, "Guarantees were broken: unique, order<", true},
		"not drawn":       {Show{Trace: minute(), External: late, To: 10 * time.Second}, "broken at 50 s, outside the part shown", true},
	} {
		page := render(t, c.show)
		if !strings.Contains(page, c.want) {
			t.Errorf("%s: the page lacks %q", name, c.want)
		}
		if found := red.FindAllString(page, -1); (found != nil) != c.red {
			t.Errorf("%s: red elements: %q, want any: %v", name, found, c.red)
		}
	}
}

func TestReasonOfAFailureIsNotWrittenAboveALease(t *testing.T) {
	show := Show{Trace: minute(
		sim.Event{At: 30 * time.Second, What: sim.Fails, Client: 1, Store: -1, Lease: 2},
		sim.Event{At: 30*time.Second + time.Millisecond, What: sim.Acquires, Client: 1, Store: -1, Lease: 3, Until: time.Minute},
	)}
	p := show.draw()
	if m := p.marks[0]; m.row < 0 || m.x+textWidth(m.text) > p.place(30*time.Second) {
		t.Errorf("the label %q is in row %d at %v, want it before the lease at %v", m.text, m.row, m.x, p.place(30*time.Second))
	}
}
