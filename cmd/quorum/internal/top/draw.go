// Package top draws the screen of quorum top.
package top

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

const (
	bold   = "\x1b[1m"
	red    = "\x1b[31m"
	green  = "\x1b[32m"
	yellow = "\x1b[33m"
)

// size is the screen size. The zero value is unlimited.
type size struct{ width, height int }

const (
	minLockLines   = 5 // lines reserved for locks before recent changes get more than one
	maxChanges     = 8
	plainTimestamp = "2006-01-02 15:04:05"
)

// draw returns the lines of a screen, scrolled past the first skip locks.
func draw(s *view.Snapshot, dim size, skip int) []layout.Line {
	if s.Stores == nil {
		return []layout.Line{{Text: "querying the stores…"}}
	}
	style := bold + green
	if !s.Given {
		style = bold + red
	}
	screen := layout.Wrap(s.Answer, style, dim.width)
	if s.Spare != "" {
		style = ""
		if slices.ContainsFunc(s.Stores, func(store view.Store) bool { return store.State != view.Voting }) {
			style = yellow
		}
		screen = append(screen, layout.Wrap(s.Spare, style, dim.width)...)
	}
	if s.Warning != "" {
		screen = append(screen, layout.Wrap("warning: "+s.Warning, yellow, dim.width)...)
	}
	screen = append(append(append(screen, layout.Line{}), storeLines(s, dim.width)...), layout.Line{})
	screen = append(screen, layout.Wrap(cmp.Or(s.Held, "listing locks…"), bold, dim.width)...)
	locks := lockLines(s, dim.width)
	changes := changeLines(s, dim.width)
	if dim.height > 0 {
		room := dim.height - len(screen) - 1 // the last line shows the key bindings
		changes = changes[:min(len(changes), max(room-min(len(locks), minLockLines)-1, 0))]
		room -= len(changes)
		if len(changes) > 0 {
			room--
		}
		locks = page(locks, skip, room)
	}
	screen = append(screen, locks...)
	if len(changes) > 0 {
		screen = append(append(screen, layout.Line{}), changes...)
	}
	for i := range screen {
		if dim.width > 0 {
			screen[i].Text = layout.Truncate(screen[i].Text, dim.width, true)
		}
	}
	return screen
}

// page returns the header and as many locks as fit.
func page(locks []layout.Line, skip, room int) []layout.Line {
	if len(locks) <= room || room < 2 {
		return locks[:min(len(locks), max(room, 0))]
	}
	titles, locks := locks[:1:1], locks[1:]
	skip = min(skip, max(len(locks)-1, 0))
	rest := locks[skip:]
	if len(rest) < room {
		return append(titles, rest...)
	}
	more := fmt.Sprintf("… %d more (space: next page, b: previous page)", len(rest)-room+2)
	return append(append(titles, rest[:room-2]...), layout.Line{Text: more, Style: layout.Faint})
}

func storeLines(s *view.Snapshot, width int) []layout.Line {
	columns := []layout.Column{{Title: "STORE", MinWidth: 12}, {Title: "LATENCY", Right: true, DropOrder: 1}, {Title: "STATE"}}
	var rows [][]string
	var notes, styles []string
	for _, store := range s.Stores {
		took, state := "", stateText(store)
		if store.State != view.Silent {
			took = formatDuration(store.Took)
		}
		if !store.Since.IsZero() {
			state += " since " + formatTime(store.Since, s.At)
		}
		rows = append(rows, []string{store.Name, took, state})
		notes = append(notes, store.Text)
		styles = append(styles, map[string]string{view.Silent: red, view.Other: red, view.Quarantined: yellow}[store.State])
	}
	return layout.TableLines(columns, rows, notes, styles, width)
}

func stateText(s view.Store) string {
	switch {
	case s.State == view.Voting:
		return "available"
	case s.State == view.Quarantined:
		return "quarantined"
	case s.State == view.Other:
		return "misconfigured"
	case s.Kind == failure.Unreachable, s.Kind == failure.Timeout:
		return "down"
	}
	return "failing"
}

func lockLines(s *view.Snapshot, width int) []layout.Line {
	if len(s.Locks) == 0 {
		return nil
	}
	columns := []layout.Column{
		{Title: "KEY", MinWidth: 20}, {Title: "HOLDER", MinWidth: 18, Head: true}, {Title: "AGE", Right: true, DropOrder: 2},
		{Title: "WAITERS", Right: true, DropOrder: 1}, {Title: "WAITED", Right: true, DropOrder: 3}, {Title: "LEFT", Right: true, DropOrder: 4},
		{Title: "TOKEN", Right: true, DropOrder: 6}, {Title: "VOTES", DropOrder: 5},
	}
	seconds := func(d time.Duration) string { return formatDuration(d.Round(time.Second)) }
	var rows [][]string
	var notes, styles []string
	for _, l := range s.Locks {
		var left, token, votes, style string
		if h := l.Holders[0]; l.Slots == 0 { // each slot has its own
			left, token, votes = seconds(h.Left), fmt.Sprint(h.Token), fmt.Sprintf("%d/%d", h.Votes, len(s.Stores))
		}
		if l.Why != "" {
			style = yellow
		}
		rows = append(rows, []string{l.Name, l.Who, seconds(l.Age), fmt.Sprint(l.Waiting), layout.Waited(l, seconds), left, token, votes})
		notes, styles = append(notes, l.Why), append(styles, style)
	}
	return layout.TableLines(columns, rows, notes, styles, width)
}

func changeLines(s *view.Snapshot, width int) (all []layout.Line) {
	for _, c := range s.Recent[:min(len(s.Recent), maxChanges)] {
		style := ""
		if c.Bad {
			style = red
		}
		all = append(all, layout.Wrap(formatTime(c.At, s.At)+" "+c.Text, style, width)...)
	}
	return all
}

// formatTime formats a time of day, preceded by the date unless it is today.
func formatTime(t, now time.Time) string {
	if t.YearDay() == now.YearDay() && t.Year() == now.Year() {
		return t.Format(time.TimeOnly)
	}
	return t.Format("Jan 2 15:04:05")
}

// formatDuration formats a duration with about two digits and one unit.
func formatDuration(d time.Duration) string {
	switch {
	case d <= 0:
		return "0s"
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1fms", d.Seconds()*1000)
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/(24*time.Hour))
}
