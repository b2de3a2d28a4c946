package layout

import (
	"strings"
)

// Line is a line of the screen.
type Line struct {
	Text  string
	Style string // an escape sequence, or empty
}

const Faint = "\x1b[2m"

// TableLines returns a table with a note below each row that has one.
func TableLines(columns []Column, rows [][]string, notes, styles []string, width int) (all []Line) {
	for i, text := range table(columns, rows, width) {
		if i == 0 {
			all = append(all, Line{Text: text, Style: Faint})
			continue
		}
		all = append(all, Line{Text: text, Style: styles[i-1]})
		if notes[i-1] != "" {
			for _, note := range Wrap(notes[i-1], styles[i-1], max(width-2, 0)) {
				all = append(all, Line{Text: "  " + note.Text, Style: note.Style})
			}
		}
	}
	return all
}

// Wrap breaks text into lines at spaces.
func Wrap(text, style string, width int) []Line { return fill(strings.Fields(text), style, width) }

// fill puts as many words on each line as fit.
func fill(words []string, style string, width int) (all []Line) {
	row := ""
	for _, word := range words {
		if row != "" && width > 0 && Cells(row)+1+Cells(word) > width {
			all = append(all, Line{Text: row, Style: style})
			row = ""
		}
		row = strings.TrimPrefix(row+" "+word, " ")
	}
	return append(all, Line{Text: row, Style: style})
}
