// Package top lays out the state of stores and locks for a terminal: the screen of quorum top, and the
// tables and paragraphs of the other commands.
package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// line is a line of the screen.
type line struct {
	text  string
	style string // an escape sequence, or empty
}

const (
	bold   = "\x1b[1m"
	faint  = "\x1b[2m"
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
func draw(s *view.Snapshot, dim size, skip int) []line {
	if s.Stores == nil {
		return []line{{"querying the stores…", ""}}
	}
	style := bold + green
	if !s.Given {
		style = bold + red
	}
	screen := wrap(s.Answer, style, dim.width)
	if s.Spare != "" {
		style = ""
		if slices.ContainsFunc(s.Stores, func(store view.Store) bool { return store.State != view.Voting }) {
			style = yellow
		}
		screen = append(screen, wrap(s.Spare, style, dim.width)...)
	}
	if s.Stage != "" {
		screen = append(screen, wrap(s.Stage, bold, dim.width)...)
	}
	if s.Warning != "" {
		screen = append(screen, wrap("warning: "+s.Warning, yellow, dim.width)...)
	}
	screen = append(append(append(screen, line{}), storeLines(s, dim.width)...), line{})
	screen = append(screen, wrap(cmp.Or(s.Held, "listing locks…"), bold, dim.width)...)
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
		screen = append(append(screen, line{}), changes...)
	}
	for i := range screen {
		if dim.width > 0 {
			screen[i].text = truncate(screen[i].text, dim.width, true)
		}
	}
	return screen
}

// page returns the header and as many locks as fit.
func page(locks []line, skip, room int) []line {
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
	return append(append(titles, rest[:room-2]...), line{more, faint})
}

func storeLines(s *view.Snapshot, width int) []line {
	columns := []column{{title: "STORE", minWidth: 12}, {title: "LATENCY", right: true, dropOrder: 1}, {title: "STATE"}, {title: "SINCE", dropOrder: 2}}
	var rows [][]string
	var notes, styles []string
	for _, store := range s.Stores {
		var took, since string
		if store.State != view.Silent {
			took = fmt.Sprintf("%.1fms", store.Took.Seconds()*1000)
		}
		if !store.Since.IsZero() {
			since = formatTime(store.Since, s.At)
		}
		rows = append(rows, []string{store.Name, took, store.Brief, since})
		notes = append(notes, store.Text)
		styles = append(styles, map[string]string{view.Silent: red, view.Other: red, view.Quarantined: yellow}[store.State])
	}
	return tableLines(columns, rows, notes, styles, width)
}

// tableLines returns a table with a note below each row that has one.
func tableLines(columns []column, rows [][]string, notes, styles []string, width int) (all []line) {
	for i, text := range table(columns, rows, width) {
		if i == 0 {
			all = append(all, line{text, faint})
			continue
		}
		all = append(all, line{text, styles[i-1]})
		if notes[i-1] != "" {
			for _, note := range wrap(notes[i-1], styles[i-1], max(width-2, 0)) {
				all = append(all, line{"  " + note.text, note.style})
			}
		}
	}
	return all
}

func lockLines(s *view.Snapshot, width int) []line {
	if len(s.Locks) == 0 {
		return nil
	}
	columns := []column{
		{title: "KEY", minWidth: 20}, {title: "HOLDER", minWidth: 18, head: true}, {title: "AGE", right: true, dropOrder: 2},
		{title: "WAITERS", right: true, dropOrder: 1}, {title: "WAITED", right: true, dropOrder: 3}, {title: "LEFT", right: true, dropOrder: 4},
		{title: "TOKEN", right: true, dropOrder: 6}, {title: "VOTES", dropOrder: 5},
	}
	var rows [][]string
	var notes, styles []string
	for _, l := range s.Locks {
		var left, token, votes, style string
		if h := l.Holders[0]; l.Slots == 0 { // each slot has its own
			left, token, votes = view.Age(h.Left), fmt.Sprint(h.Token), fmt.Sprintf("%d/%d", h.Votes, len(l.Votes))
		}
		if l.Why != "" {
			left, style = "", yellow // the time of too few votes says nothing about the lease
		}
		rows = append(rows, []string{l.Name, l.Who, view.Age(l.Age), view.WaiterCount(l), view.LongestWait(l), left, token, votes})
		notes, styles = append(notes, l.Why), append(styles, style)
	}
	return tableLines(columns, rows, notes, styles, width)
}

func changeLines(s *view.Snapshot, width int) (all []line) {
	for _, c := range s.Recent[:min(len(s.Recent), maxChanges)] {
		style := ""
		if c.Bad {
			style = red
		}
		all = append(all, wrap(formatTime(c.At, s.At)+" "+c.Text, style, width)...)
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

// wrap breaks text into lines at spaces.
func wrap(text, style string, width int) []line { return fill(strings.Fields(text), style, width) }

// fill puts as many words on each line as fit.
func fill(words []string, style string, width int) (all []line) {
	row := ""
	for _, word := range words {
		if row != "" && width > 0 && cells(row)+1+cells(word) > width {
			all = append(all, line{row, style})
			row = ""
		}
		row = strings.TrimPrefix(row+" "+word, " ")
	}
	return append(all, line{row, style})
}
