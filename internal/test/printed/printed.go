// Package printed checks the output of the CLI.
package printed

import (
	"regexp"
	"strings"
	"testing"
)

// Expect checks that text contains all parts, except those that begin with an exclamation mark,
// which it must not contain. A part may span the lines of a wrapped paragraph.
func Expect(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if plain, absent := strings.CutPrefix(part, "!"); strings.Contains(text+regexp.MustCompile(`\n +`).ReplaceAllString(text, " "), plain) == absent {
			t.Errorf("want %q in:\n%s", part, text)
		}
	}
}
