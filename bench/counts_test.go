//go:build linux

package bench

import (
	"fmt"
	"testing"
	"time"
)

// This test guards the machine-independent costs of acquiring and releasing a free lock. Allocations
// may double. The limit on goroutines detects one that is started for each request.
func TestCostsPerLockStayWithinLimits(t *testing.T) {
	for _, c := range []struct {
		n          int
		row        row
		allocs     float64
		goroutines float64
	}{
		{1, inOrder, 2 * 40, 1}, {3, inOrder, 2 * 72, 1}, {3, firstRest, 2 * 75, 1}, {3, allAtOnce, 2 * 75, 1},
		{3, byDefault, 2 * 55, 1}, {5, byDefault, 2 * 75, 1},
	} {
		t.Run(fmt.Sprintf("%s, N = %d", c.row.name, c.n), func(t *testing.T) {
			s := start(t, c.n, 0)
			l := c.row.open(s)
			s.warm(c.row, l)
			const cycles = 300
			m, all := s.sample(c.row, load{
				locks: []locks{l}, workers: 1, cycles: cycles, length: time.Minute, key: keys(c.row, 0, false),
			})
			if len(all) != cycles || m["success"] != 1 {
				t.Fatalf("%d cycles with a success rate of %v, want %d cycles that all succeed", len(all), m["success"], cycles)
			}
			t.Logf("per cycle: %.2f commands, %.2f server reads, %.1f allocations, %.2f goroutines",
				m["commands"], m["reads"], m["allocs"], m["goroutines"])
			for _, limit := range []struct {
				figure  string
				maximum float64
			}{
				// docs/reference/performance.md guarantees one round trip each to acquire and release.
				// Servers beyond the quorum are repaired later, unless the lock is released first.
				{"commands", 2*float64(c.n) + 0.1}, {"reads", 2*float64(c.n) + 0.1},
				{"allocs", c.allocs}, {"goroutines", c.goroutines},
			} {
				if got := m[limit.figure]; got > limit.maximum {
					t.Errorf("%s per cycle = %.2f, want at most %.2f", limit.figure, got, limit.maximum)
				}
			}
		})
	}
}
