package ticks

import (
	"cmp"
	"strings"
)

// name is a tick prepared for sorting. Ticks sort by pattern and then by their numbers, so each
// series is contiguous and "day 9" precedes "day 10".
type name struct {
	text    string
	pattern string // text with every number replaced by 0
	numbers string // every number without leading zeros, prefixed by its length
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func parseName(text string) name {
	pattern, numbers := make([]byte, 0, MaxName), make([]byte, 0, MaxName)
	for i := 0; i < len(text); {
		start := i
		for i < len(text) && isDigit(text[i]) {
			i++
		}
		if i == start {
			pattern = append(pattern, text[i])
			i++
			continue
		}
		number := strings.TrimLeft(text[start:i], "0")
		pattern = append(pattern, '0')
		numbers = append(append(numbers, byte(len(number))), number...)
	}
	return name{text, string(pattern), string(numbers)}
}

func (n name) compare(other name) int {
	return cmp.Or(strings.Compare(n.pattern, other.pattern), strings.Compare(n.numbers, other.numbers))
}

// withDigits returns n with every digit replaced.
func (n name) withDigits(digit byte) name {
	text := []byte(n.text)
	for i, c := range text {
		if isDigit(c) {
			text[i] = digit
		}
	}
	return parseName(string(text))
}
