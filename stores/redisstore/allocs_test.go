//go:build !race

// Under the race detector sync.Pool drops some values, which would count as allocations.

package redisstore_test

import (
	"fmt"
	"runtime/metrics"
	"testing"
)

// The test counts allocations, including those of go-redis, and started goroutines for one
// uncontended lock cycle. It allows twice the measured allocations.
func TestLockCycleAllocations(t *testing.T) {
	for _, tc := range []struct{ stores, most int }{{3, 2 * 60}, {5, 2 * 82}} {
		t.Run(fmt.Sprint("stores=", tc.stores), func(t *testing.T) {
			l, _ := nodes(t, tc.stores)
			for range 50 {
				once(t, l, "k") // opens connections, loads scripts and grows stacks
			}
			started := goroutines(t)
			const runs = 200
			allocs := testing.AllocsPerRun(runs, func() { once(t, l, "k") })
			started = goroutines(t) - started
			t.Logf("%.0f allocations and %.3f goroutines per cycle", allocs, float64(started)/runs)
			if allocs > float64(tc.most) {
				t.Errorf("%.0f allocations per cycle, want at most %d", allocs, tc.most)
			}
			// One goroutine per call would mean two per store. A few are expected, because idle
			// workers exit when the machine stalls.
			if started > runs*uint64(tc.stores) {
				t.Errorf("started %d goroutines in %d cycles, want existing workers to be reused", started, runs)
			}
		})
	}
}

// goroutines returns the number of goroutines that the process has started.
func goroutines(t *testing.T) uint64 {
	t.Helper()
	sample := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		t.Fatalf("the runtime does not report the goroutine count: metric kind %v", sample[0].Value.Kind())
	}
	return sample[0].Value.Uint64()
}
