//go:build linux

package torture

import (
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/mixed/torture/report"
	"github.com/quorumlock/quorum/internal/test/soak"
)

// TestCyclesDoNotLeakResources acquires and releases many locks in one process, a million in a soak
// run. The resource usage of the process and the servers must not grow.
func TestCyclesDoNotLeakResources(t *testing.T) {
	w := &cluster{t: t}
	var dsns []string
	for i := range 3 {
		s := newServer(t, "redis")
		w.servers, dsns = append(w.servers, s), append(dsns, fmt.Sprintf("%sname=%d", s.url, i))
	}
	locks := open(t, settings{ttl: 30 * time.Second}, dsns...)
	acceptance.Initialize(t, locks)
	cycles := func(n int) {
		var all sync.WaitGroup
		for worker := range 100 {
			all.Go(func() {
				for i := range n / 100 {
					lease, err := locks.Acquire(t.Context(), fmt.Sprint("key ", worker, " ", i%10))
					if err == nil {
						err = lease.Release(t.Context())
					}
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
	}
	servers := func() (bytes int) {
		for _, s := range w.servers {
			used := regexp.MustCompile(`used_memory_dataset:(\d+)`).FindStringSubmatch(fmt.Sprint(redisCommand(w.t, s.addr, "info", "memory")))
			n, _ := strconv.Atoi(used[1])
			bytes += n
		}
		return bytes
	}
	total := soak.Pick(5_000, 1_000_000)
	cycles(total / 10)
	before, stored := report.Measure(0), servers()
	began := time.Now()
	cycles(total)
	took := time.Since(began).Round(time.Second)
	var after *report.Usage
	var storedAfter int
	defer func() {
		t.Logf("%d cycles in %v; before %+v, in the servers %d bytes; after %+v, %d bytes", total, took, *before, stored, *after, storedAfter)
	}()
	acceptance.Poll(t, time.Minute, "resource usage to return to its baseline", func() bool {
		after, storedAfter = report.Measure(0), servers()
		return after.Heap < before.Heap+2<<20 && after.Goroutines < before.Goroutines+20 && after.Files < before.Files+20 && storedAfter < stored+3<<20
	})
}
