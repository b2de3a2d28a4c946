//go:build linux

package bench

import (
	"fmt"
	"math"
	"strings"
)

// table is a Markdown table.
type table struct {
	head    []string
	rows    [][]string
	labels  int // the number of leading text columns
	columns []column
}

func newTable(columns []column, labels ...string) *table {
	t := &table{head: labels, labels: len(labels), columns: columns}
	for _, c := range columns {
		t.head = append(t.head, c.head)
	}
	return t
}

func (t *table) add(cells ...string) { t.rows = append(t.rows, cells) }

// String pads the cells, so that the table is also readable in a terminal.
func (t *table) String() string {
	widths := make([]int, len(t.head))
	for _, row := range append([][]string{t.head}, t.rows...) {
		for i, cell := range row {
			widths[i] = max(widths[i], len([]rune(cell)))
		}
	}
	var out strings.Builder
	line := func(cells []string) {
		for i, cell := range cells {
			pad := strings.Repeat(" ", widths[i]-len([]rune(cell)))
			if i < t.labels {
				cell, pad = cell+pad, ""
			}
			out.WriteString("| " + pad + cell + " ")
		}
		out.WriteString("|\n")
	}
	line(t.head)
	for i := range t.head {
		out.WriteString("| " + map[bool]string{true: "---", false: "---:"}[i < t.labels] + " ")
	}
	out.WriteString("|\n")
	for _, row := range t.rows {
		line(row)
	}
	return out.String()
}

// column selects and formats one figure.
type column struct {
	head, figure string
	form         func(float64) string
}

// holdColumn shows whether the libraries held a contended lock equally long.
var holdColumn = column{"Hold (ms)", "hold", func(us float64) string { return twoDecimals(us / 1000) }}

// addRow adds the figures of a row, after the given cells and the row's name.
func (t *table) addRow(s *setting, r row, cells ...string) {
	cells = append(cells, r.name)
	for _, c := range t.columns {
		cells = append(cells, c.form(s.figure(r.name, c.figure)))
	}
	t.add(cells...)
}

// addSetting adds all rows of s as a labeled group.
func (t *table) addSetting(label string, s *setting) {
	for _, r := range s.rows {
		t.addRow(s, r, label)
		label = ""
	}
}

// figures returns a table of this setting alone.
func (t *setting) figures(label string, columns []column) *table {
	out := newTable(columns, label)
	for _, r := range t.rows {
		out.addRow(t, r)
	}
	return out
}

// These functions format figures. A figure that was not measured is a dash.
func whole(v float64) string        { return form("%.0f", v) }
func oneDecimal(v float64) string   { return form("%.1f", v) }
func twoDecimals(v float64) string  { return form("%.2f", v) }
func percent(v float64) string      { return form("%.0f%%", 100*v) }
func exactPercent(v float64) string { return form("%.1f%%", 100*v) }
func millis(us float64) string      { return form("%.1f", us/1000) }
func seconds(us float64) string     { return form("%.1f", us/1e6) }

func form(format string, v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "–"
	}
	return fmt.Sprintf(format, v)
}
