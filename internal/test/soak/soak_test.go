package soak

import (
	"slices"
	"testing"
)

func TestRowsAndSeedsRotateThroughTheCases(t *testing.T) {
	defer func(seed string, all bool) { seedText, whole = seed, all }(seedText, whole)
	for _, c := range []struct {
		seed  string
		whole bool
		want  string
	}{
		{"", false, "abca"},
		{"1", false, "abca"},
		{"2", false, "bcab"},
		{"0", false, "cabc"},
		{"1", true, "abcabcabcabc"},
	} {
		seedText, whole = c.seed, c.whole
		var got []rune
		for row := range 4 {
			got = slices.Concat(got, OneOf(row, 'a', 'b', 'c'))
		}
		if string(got) != c.want {
			t.Errorf("seed %q, soak %v: the rows ran %q, want %q", c.seed, c.whole, string(got), c.want)
		}
	}
}
