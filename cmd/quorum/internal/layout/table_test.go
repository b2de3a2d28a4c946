package layout

import (
	"testing"
)

func TestTextIsTruncatedByDisplayWidth(t *testing.T) {
	for _, c := range []struct {
		text string
		room int
		want string
	}{
		{"nightly-report", 14, "nightly-report"},
		{"nightly-report", 9, "nigh…port"},
		{"日本語の輸出", 12, "日本語の輸出"},
		{"日本語の輸出", 8, "日本…出"},
		{"e\u0301e\u0301e\u0301e\u0301", 4, "e\u0301e\u0301e\u0301e\u0301"},
		{"e\u0301e\u0301e\u0301e\u0301", 3, "e\u0301…e\u0301"},
		{"🔒🔑", 4, "🔒🔑"},
		{"abc", 1, "…"},
	} {
		if got := Truncate(c.text, c.room, true); Cells(got) > c.room || c.room > 1 && got[0] != c.text[0] {
			t.Errorf("truncate(%q, %d, true) = %q", c.text, c.room, got)
		}
		if got := Truncate(c.text, c.room, false); got != c.want || Cells(got) > c.room {
			t.Errorf("truncate(%q, %d, false) = %q (%d cells), want %q", c.text, c.room, got, Cells(got), c.want)
		}
	}
}
