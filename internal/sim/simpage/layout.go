package simpage

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
)

// layout is the arrangement of the diagram, from top to bottom: faults, time, resources,
// warnings, clients, stores. Only lanes in which something happens exist.
type layout struct {
	*axis
	faults   []faultRow
	time     float64
	fenced   *lane // the resource that checks tokens
	unfenced *lane // the resource that ignores tokens
	warnings *lane // violations, shown above the clients
	clients  []*lane
	stores   []*lane
	height   float64
	names    []Lane
	keys     []int // the keys that clients request

	held, waits, votes [][]bar
	marks              []mark
	warningMarks       []warning
}

// lane is a row of the diagram: labels, bars, and a line at which arrows end.
type lane struct {
	labelRows rowPacker
	bars      rowPacker
	first     float64 // top of the labels
	top       float64 // top of the bars
	line      float64
}

// faultRow is the position of a fault's label. Its row is -1 if the fault is not shown.
type faultRow struct {
	row  int
	text float64
}

// Lane is the name of a lane, shown in a column next to the diagram.
type Lane struct {
	Name  string
	Top   float64
	Class string
}

const (
	faultHeight  = 20.0
	timeHeight   = 24.0
	barHeight    = 24.0
	barRow       = barHeight + 3
	voteHeight   = 20.0
	voteRow      = voteHeight + 2
	quarantine   = 17.0
	margin       = 20.0
	maxLabelRows = 4
)

func newLayout(w *describer, a *axis) *layout {
	t := w.trace
	l := &layout{axis: a, keys: keysOf(t), clients: make([]*lane, t.Config.Clients), stores: make([]*lane, t.Config.Stores)}
	l.held, l.waits = leaseBars(t)
	l.votes = votes(t)
	for _, all := range [][][]bar{l.held, l.waits, l.votes} {
		for i := range all {
			all[i] = slices.DeleteFunc(all[i], func(b bar) bool { return !l.shows(b.from, b.to) })
		}
	}
	l.findLanes(t)
	l.findMarks(w)
	l.findWarnings(w)
	l.arrangeBars()
	y := l.arrangeFaults(t)
	l.time = y
	l.names = append(l.names, Lane{"time", y - 3, "quiet"})
	y += timeHeight
	for _, r := range []struct {
		*lane
		name string
	}{{l.fenced, "with fencing"}, {l.unfenced, "no fencing"}} {
		if r.lane != nil {
			y = r.place(y, 0) + 20
			l.names = append(l.names, Lane{r.name, r.line - 10, ""})
		}
	}
	y = l.warnings.place(y, 0)
	for i, c := range l.clients {
		if c != nil {
			y = c.place(y+8, barRow) + 4
			l.names = append(l.names, Lane{t.ClientName(i), c.top + 3, fmt.Sprintf("c%d", i%colors)})
		}
	}
	y += 30
	for i, s := range l.stores {
		if s == nil {
			continue
		}
		s.line, s.top = y, y+5
		name := t.Store(i)
		if t.Stores == nil {
			name = "store " + name
		}
		l.names = append(l.names, Lane{name, y + 6, ""})
		y += 5 + float64(max(len(s.bars), 1))*voteRow + 30
	}
	l.height = y - 10
	return l
}

// colors is the number of distinct client colors.
const colors = 6

// place puts a lane below y and returns its line.
func (l *lane) place(y, row float64) float64 {
	l.first = y
	l.top = y + labelRow*float64(len(l.labelRows))
	l.line = l.top + row*float64(max(len(l.bars), 1))
	if row == 0 && len(l.labelRows) > 0 {
		l.line += 6
	}
	return l.line
}

// findLanes creates a lane for each participant that has events.
func (l *layout) findLanes(t *sim.Trace) {
	l.warnings = &lane{}
	add := func(p **lane) {
		if *p == nil {
			*p = &lane{}
		}
	}
	for c := range l.clients {
		if len(l.held[c])+len(l.waits[c]) > 0 {
			add(&l.clients[c])
		}
	}
	for s := range l.stores {
		if len(l.votes[s]) > 0 {
			add(&l.stores[s])
		}
	}
	for i := range t.Events {
		e := &t.Events[i]
		if !l.shows(e.At, e.At) {
			continue
		}
		switch e.What {
		case sim.WriteDone, sim.WriteFails:
			if !t.Config.IsRedlock() {
				add(&l.fenced)
			}
			add(&l.unfenced)
		case sim.FaultOn:
			f := &t.Plan.Faults[e.Fault]
			for _, c := range f.Clients {
				add(&l.clients[c])
			}
			for s := range l.stores {
				if f.Stores.Has(s) {
					add(&l.stores[s])
				}
			}
			continue
		}
		if e.Client >= 0 && e.Client < len(l.clients) && e.What != sim.Closes {
			add(&l.clients[e.Client])
		}
		if e.Store >= 0 && e.Store < len(l.stores) && e.What <= sim.TimedOut {
			add(&l.stores[e.Store])
		}
	}
}

// arrangeBars assigns bars to rows so that they do not overlap.
func (l *layout) arrangeBars() {
	for c, lane := range l.clients {
		rows := map[int]int{} // row of each lease
		for _, bars := range [][]bar{l.waits[c], l.held[c]} {
			for i := range bars {
				b := &bars[i]
				if row, ok := rows[b.lease]; ok {
					b.row = row
					continue
				}
				b.row, _ = lane.bars.put(maxBars, span{l.place(b.from), l.place(l.ends(c, b))})
				rows[b.lease] = b.row
			}
		}
	}
	for s, lane := range l.stores {
		for i := range l.votes[s] {
			b := &l.votes[s][i]
			b.row, _ = lane.bars.put(maxBars, span{l.place(b.from), l.place(b.to)})
		}
	}
}

// maxBars exceeds the number of concurrent bars in any lane.
const maxBars = 1 << 20

// ends returns the end of the last bar that belongs to the same lease as b.
func (l *layout) ends(client int, b *bar) time.Duration {
	end := b.to
	for _, o := range l.held[client] {
		if o.lease == b.lease {
			end = max(end, o.to)
		}
	}
	return end
}

// arrangeFaults gives each fault a place and returns where the next row begins.
func (l *layout) arrangeFaults(t *sim.Trace) float64 {
	rows := rowPacker{}
	for i := range t.Plan.Faults {
		f := &t.Plan.Faults[i]
		if !l.shows(f.At, f.At+f.For) {
			l.faults = append(l.faults, faultRow{row: -1})
			continue
		}
		x1, x2 := l.place(f.At), l.place(f.At+f.For)
		width := textWidth(faultText(t, f))
		text := max(min(x1+5, l.width()+margin-width), 0)
		row, _ := rows.put(maxBars, span{min(x1, text) - 3, max(x2, text+width) + 6})
		l.faults = append(l.faults, faultRow{row, text})
	}
	if len(rows) > 0 {
		l.names = append(l.names, Lane{"faults", 4, ""})
	}
	return 8 + faultHeight*float64(len(rows)) + 4
}

// keysOf returns the requested keys in ascending order.
func keysOf(t *sim.Trace) []int {
	seen := make([]bool, 0, t.Config.Keys)
	for i := range t.Events {
		if e := &t.Events[i]; e.What == sim.Asks || e.What == sim.Acquires {
			for e.Key >= len(seen) {
				seen = append(seen, false)
			}
			seen[e.Key] = true
		}
	}
	var out []int
	for k, there := range seen {
		if there {
			out = append(out, k)
		}
	}
	return out
}
