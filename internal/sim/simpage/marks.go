package simpage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
)

// mark is an instant in a lane: a dot, with a label if there is room.
type mark struct {
	event int
	lane  *lane
	class string
	text  string // may be empty
	row   int    // row of the label; -1 if there is no room
	x     float64
	sent  time.Duration // for a write, when the client sent it
}

// severe reports whether the mark's label has priority over others.
func (m *mark) severe() bool {
	return m.class == warn || m.class == "write bad" || m.class == "write rejected"
}

// findMarks collects the marks and places their labels, the most severe first.
func (l *layout) findMarks(w *describer) {
	left := map[uint64]time.Duration{} // when each write was sent
	add := func(i int, lane *lane, class, text string) {
		if at := w.trace.Events[i].At; !l.shows(at, at) {
			return
		}
		l.marks = append(l.marks, mark{event: i, lane: lane, class: class, text: text, sent: left[w.trace.Events[i].Msg]})
	}
	for i := range w.trace.Events {
		e := &w.trace.Events[i]
		switch e.What {
		case sim.Writes:
			left[e.Msg] = e.At
		case sim.WriteDone, sim.WriteFails:
			class, text := "write good", ""
			switch {
			case e.What == sim.WriteFails:
				class, text = "write rejected", "rejected: token "+w.token(e.Token)
			case e.Stale, !e.Fenced && w.violatedAt(e.At, "stale"):
				class, text = "write bad", "stale write"
			case e.Fenced:
				text = "token " + w.token(e.Token)
			}
			lane := l.unfenced
			if e.Fenced || e.What == sim.WriteFails {
				lane = l.fenced
			}
			add(i, lane, class, text)
		case sim.Asks, sim.Retries:
			add(i, l.clients[e.Client], "ask", "")
		case sim.Fails:
			add(i, l.clients[e.Client], warn, w.failure(e))
		case sim.Loses:
			add(i, l.clients[e.Client], warn, "lost: "+sim.ReasonName(e.Reason))
		case sim.GivesBack:
			add(i, l.clients[e.Client], good, "releases")
		case sim.Misses:
			add(i, l.clients[e.Client], warn, "")
		}
	}
	for _, severe := range []bool{true, false} {
		for i := range l.marks {
			m := &l.marks[i]
			if m.severe() == severe && m.text != "" {
				e := &w.trace.Events[m.event]
				places := l.labelPositions(l.axis.place(e.At), 2, m.text)
				if e.What == sim.Fails { // above a lease, the reason would seem to describe that lease
					places = slices.DeleteFunc(places, func(s span) bool { return l.holdsDuring(e.Client, s) })
				}
				row, at := m.lane.labelRows.put(maxLabelRows, places...)
				m.row = row
				if row >= 0 {
					m.x = places[at].from
				}
			}
		}
	}
}

// holdsDuring reports whether a client has a lease in a part of the axis.
func (l *layout) holdsDuring(client int, s span) bool {
	return slices.ContainsFunc(l.held[client], func(b bar) bool { return l.place(b.from) < s.to && s.from < l.place(b.to) })
}

// drawMarks draws starts and ends at the clients, and writes at the resources.
func (p *diagram) drawMarks() {
	for _, m := range p.marks {
		e := &p.t.Events[m.event]
		x, y := p.axis.place(e.At), m.lane.line
		radius := 4.0
		class := "mark " + m.class
		if m.lane == p.fenced || m.lane == p.unfenced {
			class, radius = m.class, 4.5
		}
		fmt.Fprintf(p, `<g class="%s" data-e="%d">%s<circle cx="%.1f" cy="%.1f" r="%g"/></g>`,
			class, m.event, title("%s  %s", seconds(e.At), p.w.event(e)), x, y, radius)
		if m.text != "" && m.row >= 0 {
			p.write("word "+strings.TrimPrefix(m.class, "write "), m.x, m.lane.top-3-labelRow*float64(m.row), m.text)
		}
	}
}

// writes draws the path of each write from its client to the resource.
func (p *diagram) writes() {
	for _, m := range p.marks {
		if m.lane != cmp.Or(p.fenced, p.unfenced) {
			continue
		}
		e := &p.t.Events[m.event]
		x1, y1 := p.axis.place(m.sent), p.clients[e.Client].top-2
		x2, y2 := p.axis.place(e.At), m.lane.line
		fmt.Fprintf(p, `<g class="way c%d" data-e="%d">%s`, e.Client%colors, m.event, title("%s  %s", seconds(e.At), p.w.event(e)))
		p.line("hit", x1, y1, x2, y2)
		p.line("wire", x1, y1, x2, y2)
		p.head(x1, y1, x2, y2, false)
		p.WriteString("</g>")
	}
}

// warning marks overlapping holders, or a violation that a checker found.
type warning struct {
	event    int // index of the violation's event, or -1
	from, to time.Duration
	severity string
	text     string
	row      int
	x        float64
}

// findWarnings collects the first warning of each checker and places the labels.
func (l *layout) findWarnings(w *describer) {
	reported := map[string]bool{}
	for i := range w.trace.Events {
		if e := &w.trace.Events[i]; e.What == sim.Breaks && l.shows(e.At, e.At) {
			if c := w.violations[e.Violation].Check; !reported[c] {
				reported[c] = true
				l.warningMarks = append(l.warningMarks, warning{event: i, from: e.At, to: e.At, severity: bad, text: "violation: " + c})
			}
		}
	}
	for _, b := range conflicts(l.held) {
		o := warning{event: -1, from: b.from, to: b.to, severity: warn, text: "leases of " + w.trace.Key(b.key) + " overlap"}
		if slices.ContainsFunc(w.violations, func(v Violation) bool { return v.isOverlap() && b.from <= v.At && v.At <= b.to }) {
			o.severity, o.text = bad, "two holders of "+w.trace.Key(b.key)
		}
		l.warningMarks = append(l.warningMarks, o)
	}
	for i := range l.warningMarks {
		o := &l.warningMarks[i]
		places := l.labelPositions(l.axis.place(o.from), 4, o.text)
		row, at := l.warnings.labelRows.put(maxLabelRows, places...)
		o.row = row
		if row >= 0 {
			o.x = places[at].from
		}
	}
}

func (p *diagram) drawWarnings() {
	for _, o := range p.warningMarks {
		x1, x2 := p.place(o.from), p.place(o.to)
		if o.event < 0 {
			p.rect("both "+o.severity, x1, x2, p.warnings.first, p.lastClient()-p.warnings.first+4, title("%s, from %s to %s", o.text, seconds(o.from), seconds(o.to)))
		} else {
			fmt.Fprintf(p, `<g class="broken" data-e="%d">%s`, o.event, title("%s  %s", seconds(o.from), p.w.event(&p.t.Events[o.event])))
			p.line("hit", x1, p.time+18, x1, p.height)
			p.line("wire", x1, p.time+18, x1, p.height)
			p.WriteString("</g>")
		}
		if o.row >= 0 {
			p.write("word "+o.severity, o.x, p.warnings.top-3-labelRow*float64(o.row), o.text)
		}
	}
}

// lastClient returns the line of the lowest client.
func (l *layout) lastClient() float64 {
	y := l.warnings.line
	for _, c := range l.clients {
		if c != nil {
			y = c.line
		}
	}
	return y
}
