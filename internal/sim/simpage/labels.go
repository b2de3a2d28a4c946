package simpage

import "slices"

// span is a part of a row, from left to right.
type span struct{ from, to float64 }

// rowPacker arranges the items of a lane in rows so that they do not overlap.
type rowPacker [][]span

// put reserves one of the candidate spans in the first row that has room, and returns the row and
// the candidate's index. It tries up to limit rows, and returns -1 if none has room.
func (s *rowPacker) put(limit int, places ...span) (row, place int) {
	for row := range limit {
		if row == len(*s) && len(places) > 0 {
			*s = append(*s, nil)
		}
		for i, at := range places {
			if free((*s)[row], at) {
				(*s)[row] = append((*s)[row], at)
				return row, i
			}
		}
	}
	return -1, -1
}

func free(row []span, at span) bool {
	return !slices.ContainsFunc(row, func(o span) bool { return at.from < o.to && o.from < at.to })
}

// label is a text in the diagram. Its x is the left end of its baseline.
type label struct {
	class, text string
	x, y        float64
}

// The row height and font size of labels.
const (
	labelRow = 14.0
	fontSize = 11.0
)

// advances holds the widths of the printable ASCII characters in DejaVu Sans Bold, in hundredths
// of the font size. Few screen fonts are wider.
var advances = [...]uint8{
	35, 46, 53, 84, 70, 101, 88, 31, 46, 46, 53, 84, 38, 42, 38, 37, 70, 70, 70, 70, 70, 70, 70, 70, 70, 70, 40, 40, 84, 84, 84, 59,
	100, 78, 77, 74, 84, 69, 69, 83, 84, 38, 38, 78, 64, 100, 84, 86, 74, 86, 78, 73, 69, 82, 78, 111, 78, 73, 73, 46, 37, 46, 84, 50,
	50, 68, 72, 60, 72, 68, 44, 72, 72, 35, 35, 67, 35, 105, 72, 69, 72, 72, 50, 60, 48, 72, 66, 93, 65, 66, 59, 72, 37, 72, 84,
}

// textWidth returns an upper bound for the width of text.
func textWidth(text string) float64 {
	sum := 0
	for _, r := range text {
		if i := int(r) - ' '; i >= 0 && i < len(advances) {
			sum += int(advances[i])
		} else {
			sum += 105
		}
	}
	return float64(sum) / 100 * fontSize
}

// labelPositions returns the candidate spans for a label to the right and left of x, within the
// diagram.
func (a *axis) labelPositions(x, gap float64, text string) []span {
	w := textWidth(text)
	var places []span
	if x+gap+w <= a.width()+margin {
		places = append(places, span{x + gap, x + gap + w})
	}
	if x-gap-w >= 0 {
		places = append(places, span{x - gap - w, x - gap})
	}
	return places
}

// write adds a text to the diagram.
func (p *diagram) write(class string, x, y float64, text string) {
	p.labels = append(p.labels, label{class, text, x, y})
}

// inside labels a bar with the first of texts that fits.
func (p *diagram) inside(x1, x2, y float64, texts ...string) {
	for _, text := range texts {
		if textWidth(text)+10 <= x2-x1 {
			p.write("inside", x1+6, y, text)
			return
		}
	}
}

// Overlaps returns the pairs of overlapping labels on a page. A correct layout has none.
func Overlaps(s Show) []string { return s.draw().overlaps() }

func (p *diagram) overlaps() []string {
	const above, below = 0.8 * fontSize, 0.2 * fontSize
	var out []string
	for i, a := range p.labels {
		for _, b := range p.labels[:i] {
			horizontally := a.x < b.x+textWidth(b.text) && b.x < a.x+textWidth(a.text)
			vertically := a.y-above < b.y+below && b.y-above < a.y+below
			if horizontally && vertically {
				out = append(out, b.text+" | "+a.text)
			}
		}
	}
	return out
}
