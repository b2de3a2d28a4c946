package layout

import (
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

// Column is a column of a table.
type Column struct {
	Title     string
	Right     bool // right-aligned
	MinWidth  int  // the minimum width when truncating; 0 disables truncation
	Head      bool // truncate at the end instead of in the middle
	DropOrder int  // if truncation is not enough, the highest value is dropped first; 0 means never
}

const gap = 2 // cells between two columns

// table formats a header and rows to fit into room cells. A room of 0 is unlimited.
func table(columns []Column, rows [][]string, room int) []string {
	var shown []int
	for i := range columns {
		if slices.ContainsFunc(rows, func(row []string) bool { return row[i] != "" }) {
			shown = append(shown, i)
		}
	}
	for {
		widths, fits := layout(columns, shown, rows, room)
		last := -1 // the visible column to drop
		for i, c := range shown {
			if n := columns[c].DropOrder; n > 0 && (last < 0 || n > columns[shown[last]].DropOrder) {
				last = i
			}
		}
		if fits || last < 0 {
			return lines(columns, shown, widths, rows)
		}
		shown = append(shown[:last:last], shown[last+1:]...)
	}
}

// layout returns the widths of the columns that are shown, and whether the table fits.
func layout(columns []Column, shown []int, rows [][]string, room int) (widths []int, fits bool) {
	widths = make([]int, len(shown))
	total := gap * (len(shown) - 1)
	for i, c := range shown {
		widths[i] = Cells(columns[c].Title)
		for _, row := range rows {
			widths[i] = max(widths[i], Cells(row[c]))
		}
		total += widths[i]
	}
	for ; room > 0 && total > room; total-- {
		widest, maxExcess := -1, 0
		for i, c := range shown {
			canShrink := columns[c].MinWidth > 0
			excess := widths[i] - columns[c].MinWidth
			if canShrink && excess > maxExcess {
				widest, maxExcess = i, excess
			}
		}
		if widest < 0 {
			return widths, false
		}
		widths[widest]--
	}
	return widths, true
}

func lines(columns []Column, shown, widths []int, rows [][]string) []string {
	titles := make([]string, len(columns))
	for i, c := range columns {
		titles[i] = c.Title
	}
	all := []string{}
	for _, row := range append([][]string{titles}, rows...) {
		var line strings.Builder
		for i, c := range shown {
			text := Truncate(row[c], widths[i], columns[c].Head)
			space := strings.Repeat(" ", widths[i]-Cells(text))
			if columns[c].Right {
				text = space + text
			} else {
				text += space
			}
			line.WriteString(text + strings.Repeat(" ", gap))
		}
		all = append(all, strings.TrimRight(line.String(), " "))
	}
	return all
}

// Cells returns the display width of text, which must be printable.
func Cells(text string) (n int) {
	for _, r := range text {
		n += runeCells(r)
	}
	return n
}

func runeCells(r rune) int {
	if r < 0x300 {
		return 1
	}
	if unicode.In(r, unicode.Mn, unicode.Me) { // combining characters
		return 0
	}
	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	}
	return 1
}

// Truncate shortens text to room cells. Unless head is set it removes the middle, because keys often
// differ only in their suffix.
func Truncate(text string, room int, head bool) string {
	if Cells(text) <= room {
		return text
	}
	runes := []rune(text)
	from, to := 0, len(runes)
	left := room - 1
	for atHead := true; ; atHead = head || !atHead {
		next := runes[from]
		if !atHead {
			next = runes[to-1]
		}
		left -= runeCells(next)
		if left < 0 {
			break
		}
		if atHead {
			from++
		} else {
			to--
		}
	}
	if head {
		to = len(runes)
	}
	for to < len(runes) && runeCells(runes[to]) == 0 { // it belongs to a character that was cut
		to++
	}
	return string(runes[:from]) + "…" + string(runes[to:])
}
