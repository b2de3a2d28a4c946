package display

import (
	"strings"
	"testing"
)

func TestLabelTextIsRecovered(t *testing.T) {
	for _, text := range []string{"job", "job (nightly)"} {
		if got := LabelText(Label(text, Process())); got != text {
			t.Errorf("LabelText = %q, want %q", got, text)
		}
	}
	if longest := Label(strings.Repeat("x", MaxLabelText), Process()); len(longest) > 256 {
		t.Errorf("the longest label has %d bytes, but stores accept 256", len(longest))
	}
	for _, text := range []string{"a\nb", "\xff", strings.Repeat("x", MaxLabelText+1)} {
		if ValidLabelText(text) {
			t.Errorf("ValidLabelText(%q) = true", text)
		}
	}
}

func TestReadableDecodesOnlyTheLabelsOfMembers(t *testing.T) {
	const process = " (web-1 pid 7 started 2026-01-02T03:04:05Z)"
	for text, want := range map[string]string{
		"qxqupzGk.1a2bf6f5856FKJQYNUMCA.__8AAAAA": "member with 16 partitions",
		"qxqupzGk.1a2bf6f5856FKJQYNUMCA.AQ":       "member with 1 partition",
		"qx-up_Gk..":                              "member with 0 partitions",
		"frontend.example.com":                    "frontend.example.com",
		"10.0.0.1:8080":                           "10.0.0.1:8080",
		"qxqupzGk..A":                             "qxqupzGk..A",
	} {
		if got := Readable(text + process); got != want+process {
			t.Errorf("Readable(%q) = %q, want %q", text+process, got, want+process)
		}
	}
}

func TestWithTick(t *testing.T) {
	for _, c := range []struct{ text, tick, want string }{
		{"billing", "v2", "billing [tick v2]"},
		{"", "v2", programName() + " [tick v2]"},
		{"billing", "a\tb", "billing"},
		{strings.Repeat("é", 100), "v27", strings.Repeat("é", 100)},
	} {
		if got := WithTick(c.text, c.tick); got != c.want {
			t.Errorf("WithTick(%q, %q) = %q, want %q", c.text, c.tick, got, c.want)
		}
	}
}
