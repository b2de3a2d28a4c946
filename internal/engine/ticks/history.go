// Package ticks defines the values in which Once records the completed ticks of a job, so that none runs twice. A tick
// names one occurrence, such as "2026-03-01" for a daily job. A value has a limited size, so the [History] lists only the
// recent ticks. A tick that is evicted from it enters the summary [Evicted] if it belongs to an ordered series, such as
// dates, and otherwise gets a value of its own; see [ReceiptName].
//
// The summary is a separate value because each line of the history is a tick. A stored history may
// have lost ticks that the summary does not cover; see [Evicted.BeforeAdd].
package ticks

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// MaxName is the maximum length of a tick in bytes.
	MaxName = 128
	// maxHistory is the size in bytes to which a history is trimmed. It is part of the stored format.
	maxHistory = 4096
)

// CheckName returns an error if tick cannot be stored in a [History].
func CheckName(tick string) error {
	fits := tick != "" && len(tick) <= MaxName
	isLine := utf8.ValidString(tick) && !strings.ContainsAny(tick, "\r\n")
	if !fits || !isLine || strings.TrimSpace(tick) != tick {
		return fmt.Errorf("tick %q must be a single line of 1 to %d bytes of UTF-8, without leading or trailing whitespace", tick, MaxName)
	}
	return nil
}

// History lists completed ticks, one per line, most recent first.
type History string

// List returns the ticks, most recent first.
func (h History) List() []string {
	if h == "" {
		return nil
	}
	return strings.Split(string(h), "\n")
}

// Has reports whether h contains tick.
func (h History) Has(tick string) bool { return slices.Contains(h.List(), tick) }

// Add returns h with tick, evicting the oldest ticks if necessary.
func (h History) Add(tick string) History {
	if h.Has(tick) {
		return h
	}
	text := strings.TrimSuffix(tick+"\n"+string(h), "\n")
	for len(text) > maxHistory {
		text = text[:strings.LastIndexByte(text, '\n')]
	}
	return History(text)
}

// evicts returns the ticks that h.Add(tick) evicts. h must not contain tick.
func (h History) evicts(tick string) []string { return h.List()[len(h.Add(tick).List())-1:] }

// Without returns h without tick.
func (h History) Without(tick string) History {
	return History(strings.Join(slices.DeleteFunc(h.List(), func(t string) bool { return t == tick }), "\n"))
}

// Full reports whether h is so long that the last Add may have evicted a tick.
func (h History) Full() bool { return len(h)+1+MaxName > maxHistory }
