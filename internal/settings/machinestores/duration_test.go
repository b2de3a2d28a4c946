package machinestores

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "30s": 30 * time.Second, "1m30s": 90 * time.Second, " 1.5h ": 90 * time.Minute, "2µs": 2 * time.Microsecond,
		"": -1, "30": -1, "1m30": -1, "-5s": -1, "1 30s": -1, "5 sec": -1, "1M": -1, "soon": -1,
	} {
		if got, err := ParseDuration(text); want < 0 && err == nil || want >= 0 && (err != nil || got != want) {
			t.Errorf("ParseDuration(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}
