package ticks

import (
	"cmp"
	"strings"
)

// name is a tick, the name of one run of a job, prepared for sorting. As strings, "day 10" would precede "day 9". Ticks
// therefore sort by pattern and then by their numbers, which also keeps the ticks of one schedule together.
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
