package simpage

import (
	"fmt"
	"html"
	"strings"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// diagram draws the diagram. Arrows pass behind bars, and labels are drawn last. Elements carry
// the number of their event, so that the page can highlight them.
type diagram struct {
	strings.Builder
	*layout
	w      *describer
	t      *sim.Trace
	labels []label

	hasBackground bool // some arrows are hidden at first
}

func draw(w *describer, a *axis) *diagram {
	p := &diagram{layout: newLayout(w, a), w: w, t: w.trace}
	fmt.Fprintf(p, `<svg xmlns="http://www.w3.org/2000/svg" width="%.0f" height="%.0f" role="img" aria-label="space-time diagram">`,
		p.width()+2*margin, p.height)
	fmt.Fprintf(p, `<g transform="translate(%g 0)">`, margin)
	if len(p.keys) > 1 {
		p.WriteString(patternDefs)
	}
	p.grid()
	p.drawWarnings()
	p.messages()
	p.writes()
	p.leaseBars()
	p.voteBars()
	p.faultBars()
	p.drawMarks()
	for _, l := range p.labels {
		fmt.Fprintf(p, `<text class="%s" x="%.1f" y="%.1f">%s</text>`, l.class, l.x, l.y, html.EscapeString(l.text))
	}
	fmt.Fprintf(p, `<line class="now" x1="0" x2="0" y1="0" y2="%.0f"/></g></svg>`, p.height)
	return p
}

// title returns the tooltip of an event.
func title(format string, args ...any) string {
	return "<title>" + html.EscapeString(fmt.Sprintf(format, args...)) + "</title>"
}

func (p *diagram) rect(class string, x1, x2, y, height float64, tooltip string) {
	if x1 == x2 && (x1 <= 0 || x1 >= p.width()) {
		return // not on the page
	}
	fmt.Fprintf(p, `<rect class="%s" x="%.1f" y="%.1f" width="%.1f" height="%.1f" rx="3">%s</rect>`, class, x1, y, max(x2-x1, 1.5), height, tooltip)
}

func (p *diagram) line(class string, x1, y1, x2, y2 float64) {
	fmt.Fprintf(p, `<line class="%s" x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f"/>`, class, x1, y1, x2, y2)
}

func (p *diagram) grid() {
	for _, at := range p.ticks() {
		x, text := p.place(at), seconds(at)
		p.line("grid", x, p.time+18, x, p.height)
		p.write("tick", x-textWidth(text)/2, p.time+11, text)
	}
	for i := range p.t.Plan.Faults {
		if at := p.t.Plan.Faults[i].At; p.faults[i].row < 0 || !p.shows(at, at) {
			continue
		}
		x := p.place(p.t.Plan.Faults[i].At)
		p.line("moment", x, 4+faultHeight*float64(p.faults[i].row), x, p.time)
		p.line("moment", x, p.time+18, x, p.height)
	}
	lanes := append([]*lane{p.fenced, p.unfenced}, p.clients...)
	for _, l := range append(lanes, p.stores...) {
		if l != nil {
			p.line("lane", 0, l.line, p.width(), l.line)
		}
	}
}

// faultBars draws the duration of each fault and marks the stopped clients.
func (p *diagram) faultBars() {
	for i := range p.t.Plan.Faults {
		f := &p.t.Plan.Faults[i]
		if p.faults[i].row < 0 {
			continue
		}
		tooltip := faultText(p.t, f)
		x1, x2 := p.place(f.At), p.place(min(f.At+f.For, p.t.Config.Duration))
		y := 4 + faultHeight*float64(p.faults[i].row)
		p.rect("fault", x1, x2, y, faultHeight-4, title("%s", tooltip))
		p.write("faulttext", p.faults[i].text, y+12, tooltip)
		if !stopsClients(f.Kind) {
			continue
		}
		for c, l := range p.clients {
			if l != nil && affectsClient(f, c) {
				p.rect("stopped", x1, x2, l.top-3, l.line-l.top+3, title("%s", tooltip))
			}
		}
	}
}

// key returns a label for a key if the run has several keys.
func (p *diagram) key(key int, before, after string) string {
	if len(p.keys) < 2 {
		return ""
	}
	return before + p.t.Key(key) + after
}

// bar draws a bar, with the pattern of its key.
func (p *diagram) bar(class string, b *bar, y, height float64, tooltip string) {
	x1, x2 := p.place(b.from), p.place(b.to)
	p.rect(fmt.Sprintf("%s c%d", class, b.client%colors), x1, x2, y, height, tooltip)
	if n := p.pattern(b.key); n > 0 {
		fmt.Fprintf(p, `<rect class="pattern" fill="url(#key%d)" x="%.1f" y="%.1f" width="%.1f" height="%.1f"/>`, n, x1, y, max(x2-x1, 1.5), height)
	}
}

func (p *diagram) leaseBars() {
	for c, lane := range p.clients {
		client := p.t.ClientName(c)
		for _, b := range p.waits[c] {
			p.rect(fmt.Sprintf("wait c%d", c%colors), p.place(b.from), p.place(b.to), lane.top+barRow*float64(b.row)+5, barHeight-10,
				title("%s waits for %s", client, p.t.Key(b.key)))
		}
		for _, b := range p.held[c] {
			class, verb := "belief", "holds"
			if b.shared {
				class, verb = "belief shared", "reads"
			}
			token, y := p.w.mention(", token ", b.token), lane.top+barRow*float64(b.row)
			p.bar(class, &b, y, barHeight, title("%s considers its lease on %s valid%s, from %s to %s", client, p.t.Key(b.key), p.w.mention(", with token ", b.token), seconds(b.from), seconds(b.to)))
			x1, x2 := p.place(b.from), p.place(b.to)
			for i := range p.t.Plan.Faults { // keep the label away from the edge of a pause
				if f := &p.t.Plan.Faults[i]; stopsClients(f.Kind) && affectsClient(f, c) {
					if x := p.place(f.At); x > x1 && x < x2 && x-x1 > x2-x {
						x2 = x
					} else if x > x1 && x < x2 {
						x1 = x
					}
				}
			}
			key := p.key(b.key, "", "")
			p.inside(x1, x2, y+16, verb+p.key(b.key, " ", "")+token, strings.TrimPrefix(key+token, ", "), key, p.w.mention("", b.token))
		}
	}
}

// voteBars draws votes, and the times in which a store is down or does not vote.
func (p *diagram) voteBars() {
	for s, lane := range p.stores {
		for _, b := range p.votes[s] {
			client, y := p.t.ClientName(b.client), lane.top+voteRow*float64(b.row)
			token := p.w.mention(", token ", b.token)
			p.bar("vote", &b, y, voteHeight, title("%s's vote for %s on %s%s, from %s to %s",
				p.t.Store(s), client, p.t.Key(b.key), token, seconds(b.from), seconds(b.to)))
			end := b.to
			for i := range p.t.Plan.Faults {
				f := &p.t.Plan.Faults[i]
				isOutage := f.Stores.Has(s) && stopsStore(f.Kind) && f.For > 0
				if isOutage && f.At+f.For > b.from {
					end = min(end, f.At)
				}
			}
			p.inside(p.place(b.from), p.place(end), y+14, client+p.key(b.key, ", ", "")+token, client+p.key(b.key, ", ", ""), client)
		}
	}
	for i := range p.t.Plan.Faults {
		f := &p.t.Plan.Faults[i]
		for s, lane := range p.stores {
			if f.Stores.Has(s) {
				p.storeFault(f, s, lane)
			}
		}
	}
}

// stopsClients reports whether the fault stops clients from running.
func stopsClients(k sim.FaultKind) bool { return k == sim.Pause || k == sim.Kill || k == sim.Doze }

// stopsStore reports whether the fault keeps a store from responding normally.
func stopsStore(k sim.FaultKind) bool {
	switch k {
	case sim.Hang, sim.Full, sim.Deny, sim.Crash, sim.Restart, sim.Forget, sim.RollBack:
		return true
	}
	return false
}

// deletesVotes reports whether the fault removes votes from a store, regardless of their age.
func deletesVotes(k sim.FaultKind) bool {
	switch k {
	case sim.Forget, sim.Flush, sim.Drop, sim.Evict:
		return true
	}
	return false
}

func (p *diagram) storeFault(f *sim.Fault, s int, lane *lane) {
	height := float64(max(len(lane.bars), 1)) * voteRow
	x1, endsAt := p.place(f.At), min(f.At+f.For, p.t.Config.Duration)
	if stopsStore(f.Kind) {
		p.rect("down", x1, p.place(endsAt), lane.top-2, height+2, title("%s", faultText(p.t, f)))
		p.inside(x1, p.place(endsAt), lane.top+14, downTexts[f.Kind])
	}
	if f.Kind < sim.Restart || f.Kind > sim.RollBack || p.t.Config.Mutant.SkipsQuarantine(f.Kind) {
		return
	}
	if f.Kind == sim.Flush {
		endsAt = f.At
	}
	until := End(p.t)
	for _, e := range p.t.Events {
		if e.What == sim.Refills && e.Store == s && e.At > endsAt {
			until = min(until, e.At)
		}
	}
	y := lane.top + height
	p.rect("quarantine", p.place(endsAt), p.place(until), y, quarantine-2, title("%s may have lost data, so it grants no new votes", p.t.Store(s)))
	p.inside(p.place(endsAt), p.place(until), y+12, "in quarantine")
}

// downTexts describes a store's state during each fault.
var downTexts = map[sim.FaultKind]string{
	sim.Crash: "down", sim.Restart: "down", sim.Forget: "down", sim.RollBack: "down",
	sim.Hang: "hung", sim.Full: "failing", sim.Deny: "rejecting",
}

func (p *diagram) messages() {
	type route struct {
		client, store int
		back          bool
	}
	renewed := map[route]float64{} // where the last renewal that was drawn begins
	for _, a := range arrows(p.t) {
		if !p.shows(a.from, a.from) || !p.shows(a.to, a.to) {
			continue
		}
		e := &p.t.Events[a.event]
		x1, x2 := p.place(a.from), p.place(a.to)
		if a.verb == core.Extend && !a.lost {
			key := route{a.client, a.store, a.response}
			if last, ok := renewed[key]; ok && x1-last < 3 {
				continue // indistinguishable from the previous one
			}
			renewed[key] = x1
		}
		y1, y2 := p.clients[a.client].line, p.stores[a.store].line
		class := fmt.Sprintf("msg c%d", a.client%colors)
		switch {
		case a.response:
			y1, y2 = y2, y1
			class += " back"
			if a.outcome != core.Granted && !a.lost {
				class += " no"
			}
		case a.verb == core.Release:
			class += " release"
		case a.verb == core.Extend:
			class += " extend"
		default:
			class += " acquire"
		}
		if a.background() {
			class += " background"
			p.hasBackground = true
		}
		if a.lost { // end it partway, where no bar hides it
			part := 1 - 9/abs(y2-y1)
			x2, y2 = x1+(x2-x1)*part, y1+(y2-y1)*part
			class += " lost"
		}
		fmt.Fprintf(p, `<g class="%s" data-e="%d">%s`, class, a.event, title("%s  %s", seconds(e.At), p.w.event(e)))
		p.line("hit", x1, y1, x2, y2)
		p.line("wire", x1, y1, x2, y2)
		p.head(x1, y1, x2, y2, a.lost)
		p.WriteString("</g>")
	}
}

// head draws the end of an arrow: a tip, or a cross if the message was lost.
func (p *diagram) head(x1, y1, x2, y2 float64, lost bool) {
	if lost {
		p.line("cross", x2-4, y2-4, x2+4, y2+4)
		p.line("cross", x2-4, y2+4, x2+4, y2-4)
		return
	}
	dx, dy := x2-x1, y2-y1
	if length := max(abs(dx), abs(dy)); length > 0 {
		dx, dy = dx/length*7, dy/length*7
	}
	fmt.Fprintf(p, `<path class="tip" d="M%.1f %.1fL%.1f %.1fL%.1f %.1fZ"/>`, x2, y2, x2-dx-dy*0.4, y2-dy+dx*0.4, x2-dx+dy*0.4, y2-dy-dx*0.4)
}

func abs(x float64) float64 { return max(x, -x) }
