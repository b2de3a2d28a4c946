package simpage

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

//go:embed page.html
var source string

var page = sync.OnceValue(func() *template.Template { return template.Must(template.New("page").Parse(source)) })

// Show is a run to render, with its description.
//
// The trace must have Events in chronological order, and Config.Stores, Config.Clients and
// Config.Duration. Plan.Faults and the names of clients, stores and keys are optional. Each event
// needs the fields listed for its kind, and the events of one lease share a positive Lease number.
// Without message events, the page shows only when clients wait, hold and write.
type Show struct {
	Name       string // a built-in scenario, or the flags that select the simulation; empty if not simulated
	Title      string
	Text       string // paragraphs, separated by empty lines
	Link       string // an optional link to the subject of Text
	Trace      *sim.Trace
	Violations []sim.Violation
	From, To   time.Duration // the part to draw; To is Config.Duration if it is 0
	Beside     *Show         // an optional second run, drawn below with its title, for the same times

	External     []Violation // violations that the simulator did not find itself, so Trace has no events for them
	Inconclusive string      // why the absence of violations proves nothing; optional
}

// draw lays out and renders the diagram.
func (s *Show) draw() *diagram { return s.drawOn(s.axis()) }

func (s *Show) drawOn(a *axis) *diagram {
	trace := *s.Trace
	trace.Events = slices.Clone(trace.Events)
	for i, v := range s.External {
		trace.Events = append(trace.Events, sim.Event{What: sim.Breaks, At: v.At, Client: -1, Store: -1, Violation: len(s.Violations) + i})
	}
	slices.SortStableFunc(trace.Events, chronologically)
	w := newDescriber(&trace, s.Violations)
	w.violations = append(w.violations, s.External...)
	return draw(w, a)
}

func chronologically(a, b sim.Event) int { return cmp.Compare(a.At, b.At) }

// axis returns the time axis of the page. Two runs share it, so that equal times line up.
func (s *Show) axis() *axis {
	events := s.Trace.Events
	if s.Beside != nil {
		events = slices.Concat(events, s.Beside.Trace.Events)
		slices.SortStableFunc(events, chronologically)
	}
	return newAxis(events, s.From, cmp.Or(s.To, s.Trace.Config.Duration))
}

// content is the data of the page's template.
type content struct {
	Show
	Paragraphs []string
	Summary    string
	Runs       []*run  // the run of Show, followed by that of Beside
	Even       bool    // the time axis is not compressed
	Fenced     bool    // the diagram has a row for the resource that checks tokens
	Focus      float64 // the initial scroll position of all diagrams
	Legend     []legendEntry
}

// run is the outcome, the picture and the events of one trace.
type run struct {
	Caption    string // empty if the page has only one run
	Outcome    outcome
	Lanes      []Lane
	Height     float64
	Picture    template.HTML // safe, because draw escapes all texts
	Steps      []step
	Background bool // there are messages that are hidden at first
	Stepped    bool // a token belongs to a later step
}

// step is an event to which the keyboard can jump.
type step struct {
	Event int
	X     float64
	Time  string
	Text  string
	Big   bool // the event is not a message
	Class string
}

// Page writes a self-contained web page.
func Page(out io.Writer, s Show) error {
	p := s.draw()
	first := newRun(&s, p)
	c := &content{Show: s, Summary: describeConfig(s.Trace), Runs: []*run{first}, Even: p.even, Fenced: p.fenced != nil}
	for text := range strings.SplitSeq(strings.TrimSpace(s.Text), "\n\n") {
		c.Paragraphs = append(c.Paragraphs, strings.ReplaceAll(text, "\n", " "))
	}
	pictures, diagrams := first.Picture, []*diagram{p}
	if s.Beside != nil {
		other := s.Beside.drawOn(p.axis)
		second := newRun(s.Beside, other)
		first.Caption, second.Caption = "The scenario with quorum", s.Beside.Title
		if s.Trace.Config.IsRedlock() {
			first.Caption = "The scenario with plain Redlock"
		}
		c.Runs = append(c.Runs, second)
		pictures, diagrams = pictures+second.Picture, append(diagrams, other)
	}
	c.Focus = focus(diagrams)
	c.Legend = p.legend(pictures)
	return page().Execute(out, c)
}

func newRun(s *Show, p *diagram) *run {
	c := &run{Outcome: p.outcome(s), Lanes: p.names, Height: p.height, Picture: template.HTML(p.String()), Background: p.hasBackground}
	for i := range p.t.Events {
		e := &p.t.Events[i]
		if !p.shows(e.At, e.At) || endsInstantFault(s.Trace, e) {
			continue
		}
		c.Stepped = c.Stepped || (strings.Contains(p.w.token(e.Token), ":") && e.Token > 0)
		if background(e) {
			c.Background = true
			continue
		}
		big := e.What > sim.TimedOut
		c.Steps = append(c.Steps, step{Event: i, X: p.place(e.At), Time: fmt.Sprintf("%.3f", e.At.Seconds()), Text: p.w.event(e), Big: big, Class: severity(e)})
	}
	return c
}

// IsPage reports whether a file was written by Page.
func IsPage(file []byte) bool { return bytes.Contains(file, []byte("· quorum sim</title>")) }

// focus returns the position of the decisive moment in diagrams that share an axis: the first
// violation, or else the first stale write, or else the first fault.
func focus(diagrams []*diagram) float64 {
	for _, decisive := range []func(*sim.Event) bool{
		func(e *sim.Event) bool { return e.What == sim.Breaks },
		func(e *sim.Event) bool { return e.What == sim.WriteFails || isStaleWrite(e) },
		func(e *sim.Event) bool { return e.What == sim.FaultOn },
	} {
		for _, p := range diagrams {
			for i := range p.t.Events {
				if e := &p.t.Events[i]; decisive(e) && p.shows(e.At, e.At) {
					return p.place(e.At)
				}
			}
		}
	}
	return 0
}

// background reports whether an event belongs to a message without a lock.
func background(e *sim.Event) bool {
	aboutSteps := e.Verb == core.ReadStep || e.Verb == core.Raise
	return isMessageEvent(e) && (e.Lease == 0 || aboutSteps)
}

// describeConfig describes the run's configuration in one line.
func describeConfig(t *sim.Trace) string {
	c := &t.Config
	if c.Rule == nil {
		return ""
	}
	return fmt.Sprintf("%s with a quorum of %d, request order \"%s\"; %s; TTL %v, default renewal interval %v; one-way latency %v.",
		count(c.Stores, "store"), c.Rule.Need(), c.Order, count(c.Clients, "client"), c.TTL, c.RenewEvery.Round(1e6), t.Plan.Noise.Base)
}
