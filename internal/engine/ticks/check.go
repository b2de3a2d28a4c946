package ticks

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// CheckName returns an error if tick cannot be stored in a [History].
func CheckName(tick string) error {
	if tick == "" || len(tick) > MaxName || !utf8.ValidString(tick) || strings.ContainsAny(tick, "\r\n") || strings.TrimSpace(tick) != tick {
		return fmt.Errorf("tick %q must be a single line of 1 to %d bytes of UTF-8, without leading or trailing whitespace", tick, MaxName)
	}
	return nil
}
