package shell

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestShellReadsQuotedWordsUnchanged(t *testing.T) {
	words := []string{"plain", "", "a b", "stop; migrate", "it's", `"$HOME"`, "*", "~", "#", `\`, "größe", "# a\n\tb's \\1", "\x1b1", "\xff", "\u202e"}
	line := Quote(words...)
	if strings.ContainsFunc(line, isUnprintable) {
		t.Errorf("%q is not printable", line)
	}
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	out, err := exec.Command("bash", "-c", `printf '%s|' `+line).Output()
	if got := strings.Split(strings.TrimSuffix(string(out), "|"), "|"); err != nil || !slices.Equal(got, words) {
		t.Errorf("the shell read %s as %q, %v", line, got, err)
	}
}
