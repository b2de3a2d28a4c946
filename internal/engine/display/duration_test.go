package display

import (
	"strings"
	"testing"
	"time"
)

func TestDurationsAreShort(t *testing.T) {
	for _, tc := range [][2]string{
		{Round(1234567 * time.Microsecond).String(), "1.23s"},
		{Remaining(time.Minute + time.Millisecond), "1m"},
		{Remaining(90 * time.Second), "1m30s"},
		{Short(2 * time.Hour), "2h"},
		{WithUnitHint(time.Second), "1s"},
	} {
		if tc[0] != tc[1] {
			t.Errorf("got %q, want %q", tc[0], tc[1])
		}
	}
	if got := WithUnitHint(30); !strings.Contains(got, "30*time.Second") {
		t.Errorf("WithUnitHint(30) = %q, want a hint", got)
	}
}
