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
