//go:build unix

package acceptance

import (
	"strings"
	"testing"
)

func TestHistoryDetectsOverlapsAndDecreasingTokens(t *testing.T) {
	for name, tc := range map[string]struct {
		holds []Hold
		want  string
	}{
		"sequential holders":              {[]Hold{{10, 20, 1, "a", false}, {21, 30, 2, "b", false}}, ""},
		"touching holds":                  {[]Hold{{10, 20, 1, "a", false}, {20, 30, 2, "b", false}}, "exclusion"},
		"a long hold overlaps two":        {[]Hold{{10, 90, 1, "a", false}, {20, 30, 2, "b", false}, {40, 50, 3, "c", false}}, "exclusion exclusion"},
		"repeated token":                  {[]Hold{{10, 20, 2, "a", false}, {30, 40, 2, "b", false}}, "unique order"},
		"tokens restart":                  {[]Hold{{10, 20, 9, "a", false}, {30, 40, 1, "b", false}, {50, 60, 2, "c", false}}, "order order"},
		"overlap and lower token":         {[]Hold{{10, 20, 2, "a", false}, {15, 18, 1, "b", false}}, "order exclusion"},
		"concurrent readers":              {[]Hold{{10, 20, 1, "a", false}, {30, 60, 2, "b", true}, {40, 50, 2, "c", true}, {70, 80, 3, "d", false}}, ""},
		"writer overlaps readers":         {[]Hold{{10, 30, 1, "a", true}, {20, 40, 2, "b", false}, {35, 50, 3, "c", true}}, "sharing sharing"},
		"reader repeats a writer's token": {[]Hold{{10, 20, 2, "a", false}, {30, 40, 2, "b", true}}, "order"},
	} {
		var checks []string
		for _, v := range violations(tc.holds) {
			checks = append(checks, v.Check)
		}
		if got := strings.Join(checks, " "); got != tc.want {
			t.Errorf("%s: violations = %q, want %q", name, got, tc.want)
		}
	}
}
