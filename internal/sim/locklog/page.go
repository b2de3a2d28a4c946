package locklog

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
	"github.com/quorumlock/quorum/internal/sim/simpage"
)

// Limits on what a page shows before and after the time of interest.
const (
	pageTime   = 2 * time.Minute
	pageLeases = 40
)

// Page renders the holders of one lock as a web page. It shows those around the first finding or the first
// unclear case. If there is neither, it shows the most recent holders.
func (l *Logs) Page(out io.Writer, v *Verdict) error {
	show := simpage.Show{Title: "Most recent lock holders"}
	var key string
	at := l.to
	if cases := slices.Concat(v.Findings, v.Unclear); len(cases) > 0 {
		f := cases[0]
		key, at = f.Key, f.At.UnixNano()
		_, holders, _ := strings.Cut(f.String(), "\n")
		show.Title, show.Text = fmt.Sprintf("%q: %s", f.Key, f.summary()), strings.ReplaceAll(holders, "\n", "\n\n")
	} else {
		latest := int64(0)
		for id, lease := range l.leases {
			for _, m := range lease.events {
				if m.at > latest {
					key, latest = id.key, m.at
				}
			}
			if lease.seen != nil && lease.seen.at > latest {
				key, latest = id.key, lease.seen.at
			}
		}
	}
	all := l.around(key, at)
	if len(all) == 0 {
		return fmt.Errorf("the logs contain no lock acquisitions")
	}
	d := &traceBuilder{trace: &sim.Trace{Keys: []string{key}}, start: all[0].from.at - int64(time.Second), clients: map[string]int{}}
	for i := range all {
		if s := &all[i]; s.from.requestedAt > 0 {
			d.start = min(d.start, max(s.from.requestedAt, at-int64(pageTime)))
		}
	}
	d.start -= d.start % int64(time.Second)
	for i := range all {
		d.add(i+1, &all[i])
	}
	slices.SortStableFunc(d.trace.Events, func(a, b sim.Event) int { return cmp.Compare(a.At, b.At) })
	last := d.trace.Events[len(d.trace.Events)-1].At
	d.trace.Config = sim.Config{Clients: len(d.trace.Names), Keys: 1, Duration: last + time.Second}
	show.Trace = d.trace
	for _, f := range v.Findings {
		if at := time.Duration(f.At.UnixNano() - d.start); f.Key == key && at >= 0 && at <= last {
			show.External = append(show.External, simpage.Violation{Check: f.Check, At: at, Text: f.summary()})
		}
	}
	switch {
	case len(v.Unclear) > 0:
		show.Inconclusive = "the logs do not show whether two clients held a lock at the same time"
	case len(v.Gaps) > 0:
		show.Inconclusive = "the logs are incomplete"
	}
	show.Text += fmt.Sprintf("\n\nTimes are relative to %s UTC.", time.Unix(0, d.start).UTC().Format("2006-01-02 15:04:05.000"))
	return simpage.Page(out, show)
}

// around returns the spans of a lock near the given time, in chronological order.
func (l *Logs) around(key string, at int64) []span {
	var all []span
	for id, lease := range l.leases {
		if id.key != key {
			continue
		}
		for _, s := range lease.spans(key) {
			if s.from.at < at+int64(pageTime) && s.possibleUntil > at-int64(pageTime) {
				all = append(all, s)
			}
		}
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.from.at, b.from.at) })
	i, _ := slices.BinarySearchFunc(all, at, func(s span, at int64) int { return cmp.Compare(s.from.at, at) })
	return all[max(i-pageLeases, 0):min(i+pageLeases, len(all))]
}

// traceBuilder turns spans into the events of a simulated run, which the page draws.
type traceBuilder struct {
	trace   *sim.Trace
	start   int64
	clients map[string]int
}

func (d *traceBuilder) add(lease int, s *span) {
	client, known := d.clients[s.from.holder]
	if !known {
		client = len(d.clients)
		d.clients[s.from.holder] = client
		d.trace.Names = append(d.trace.Names, laneName(s.from.holder))
	}
	add := func(kind sim.EventKind, at int64, more func(*sim.Event)) {
		e := sim.Event{What: kind, At: time.Duration(max(at-d.start, 0)), Client: client, Store: -1, Lease: lease, Token: s.from.token}
		if s.from.shared {
			e.Mode = core.Shared
		}
		more(&e)
		d.trace.Events = append(d.trace.Events, e)
	}
	nothing := func(*sim.Event) {}
	if s.from.requestedAt > 0 {
		add(sim.Asks, s.from.requestedAt, nothing)
	}
	add(sim.Acquires, s.from.at, func(e *sim.Event) { e.Until = time.Duration(s.possibleUntil - d.start) })
	switch {
	case s.to.at == 0 || s.to.kind == eventPromoted || s.to.kind == eventDemoted:
	case strings.HasPrefix(s.to.message, "lock lost"):
		add(sim.Loses, s.to.at, func(e *sim.Event) {
			_, reason, _ := strings.Cut(s.to.errorText, " lost: ")
			for e.Reason = core.LostClosed; e.Reason > core.LostExpired && !strings.Contains(reason, sim.ReasonName(e.Reason)); {
				e.Reason--
			}
		})
	default:
		add(sim.GivesBack, s.to.at, nothing)
	}
}

// laneName shortens the label of a holder, "text (host pid 7 started 15:04)", to host/7.
func laneName(label string) string {
	if i := strings.LastIndex(label, " ("); i >= 0 {
		label = label[i+2:]
	}
	process, _, _ := strings.Cut(label, " started ")
	return cmp.Or(strings.Replace(process, " pid ", "/", 1), "unknown")
}
