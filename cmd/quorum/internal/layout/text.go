package layout

import (
	"cmp"
	"io"
	"strconv"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// This file lays out the text of list, status and doctor, which print once instead of redrawing a screen.

// DefaultWidth is the width of output that does not go to a terminal.
const DefaultWidth = 80

func widthOf(w io.Writer) int {
	if file, ok := w.(interface{ Fd() uintptr }); ok {
		if width, _, err := term.GetSize(int(file.Fd())); err == nil && width > 0 {
			return width
		}
	}
	return DefaultWidth
}

// Paragraph writes text in lines that fit, without control characters. The first line begins with
// prefix, and the others are indented as far, or by two spaces if prefix is empty.
func Paragraph(w io.Writer, prefix, text string) error {
	prefix, text = view.Printable(prefix), view.Printable(text)
	width := widthOf(w)
	if Cells(prefix+text) <= width {
		return WriteLines(w, []Line{{Text: prefix + text}})
	}
	indent := strings.Repeat(" ", cmp.Or(Cells(prefix), 2))
	width = max(width-len(indent), width/2)
	lines := fill(phrases(text, width), "", width)
	for i := range lines {
		lines[i].Text, prefix = prefix+lines[i].Text, indent
	}
	return WriteLines(w, lines)
}

// phrases splits text at its punctuation, so that a line break does not fall inside a command or an error
// message that the reader may copy. A phrase that is wider than a line is split into words, unless it is a command.
func phrases(text string, width int) (all []string) {
	for phrase := range strings.SplitSeq(strings.NewReplacer(", ", ",\n", "; ", ";\n", ": ", ":\n", ". ", ".\n").Replace(text), "\n") {
		if isCommand := strings.HasPrefix(phrase, "run ") || strings.HasPrefix(phrase, "see "); isCommand || Cells(phrase) <= width {
			all = append(all, phrase)
		} else {
			all = append(all, strings.Fields(phrase)...)
		}
	}
	return all
}

// Table writes rows without control characters. To make them fit, it shortens only a column with the title
// HOLDER, because keys and store names must stay usable as arguments.
func Table(w io.Writer, titles []string, rows [][]string) error {
	return writeTable(w, titles, rows, make([]string, len(rows)))
}

// Locks writes a table with one row for each lock.
func Locks(w io.Writer, locks []view.Lock) error {
	var rows [][]string
	var notes []string
	for _, l := range locks {
		rows = append(rows, []string{l.Name, l.Who, view.Age(l.Age), strconv.Itoa(l.Waiting), Waited(l, view.Age)})
		notes = append(notes, l.Why)
	}
	return writeTable(w, []string{"KEY", "HOLDER", "AGE", "WAITERS", "WAITED"}, rows, notes)
}

// Waited formats the longest wait, or a dash if nobody waits.
func Waited(l view.Lock, format func(time.Duration) string) string {
	if l.Waiting == 0 {
		return "-"
	}
	return format(l.Waited)
}

func writeTable(w io.Writer, titles []string, rows [][]string, notes []string) error {
	columns := make([]Column, len(titles))
	for i, title := range titles {
		columns[i] = Column{Title: title, Right: title == "AGE" || title == "WAITERS" || title == "WAITED"}
		if title == "HOLDER" {
			columns[i].MinWidth = 24
		}
		for _, row := range rows {
			row[i] = view.Printable(row[i])
		}
	}
	return WriteLines(w, TableLines(columns, rows, notes, make([]string, len(rows)), widthOf(w)))
}

func WriteLines(w io.Writer, lines []Line) error {
	var text strings.Builder
	for _, l := range lines {
		text.WriteString(l.Text + "\n")
	}
	_, err := io.WriteString(w, text.String())
	return err
}
