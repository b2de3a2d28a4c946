package main

import (
	"slices"
	"testing"
)

func TestSelectRows(t *testing.T) {
	for _, c := range []struct {
		rows, primitives string
		want             []int // nil for an error
	}{
		{"7,20-22", "", []int{7, 20, 21, 22}},
		{"1-12", "slots,do", []int{4, 10, 11, 12}},
		{"1", "slots", nil},
		{"1-12", "slots,semaphore", nil},
		{"1,3-2", "", nil},
		{"0", "", nil},
		{"1-", "", nil},
		{"", "", nil},
	} {
		rows, err := selectRows(c.rows, c.primitives)
		var seeds []int
		for _, w := range rows {
			seeds = append(seeds, w.seed)
		}
		if !slices.Equal(seeds, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("selectRows(%q, %q) = %v, %v; want %v", c.rows, c.primitives, seeds, err, c.want)
		}
	}
}
