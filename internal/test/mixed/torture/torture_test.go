//go:build linux

package torture

import (
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/testserver"
)

// TestTorture runs for the duration in QUORUM_TORTURE, with faults generated from
// QUORUM_TORTURE_SEED. See `make torture`.
func TestTorture(t *testing.T) {
	text := os.Getenv("QUORUM_TORTURE")
	if text == "" {
		t.Skip("run it with make torture")
	}
	duration, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	seed, err := strconv.ParseUint(os.Getenv("QUORUM_TORTURE_SEED"), 16, 64)
	if err != nil {
		t.Fatalf("QUORUM_TORTURE_SEED: %v", err)
	}
	ttl, err := time.ParseDuration(os.Getenv("QUORUM_TORTURE_TTL"))
	if err != nil {
		t.Fatalf("QUORUM_TORTURE_TTL: %v", err)
	}
	first, latest := testserver.FirstRelease, testserver.SecondRelease
	versions := map[testserver.Release]programs{"": buildCurrent(t), first: buildRelease(t, first), latest: buildRelease(t, latest)}
	for name, s := range map[string]settings{
		"redis": {kinds: []string{"redis", "redis", "redis", "redis", "redis"}, workers: 6, releases: map[int]testserver.Release{4: latest, 5: first}},
		"mixed": {kinds: []string{"redis", "redis", "postgres", "etcd", "consul"}, workers: 8, releases: map[int]testserver.Release{3: latest, 4: latest, 5: latest, 6: latest, 7: first}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // they mostly wait
			s.ttl, s.starvationLimit = ttl, 4*ttl
			tolerated := 0 // availability violations of each kind
			if os.Getenv("CI") != "" {
				s.starvationLimit, tolerated = 3*s.starvationLimit, 10 // the machine may be slow and busy
			}
			w := newCluster(t, s, versions)
			steps := plan(seed, duration, s)
			w.run(steps, duration)
			w.finish()
			t.Log(w.log.summary(steps))
			if len(w.log.values) == 0 {
				t.Error("no worker completed a value operation")
			}
			seen := map[string]int{}
			for _, v := range w.log.check() {
				if seen[v.Check]++; seen[v.Check] <= 5 {
					t.Log(v)
				}
			}
			for check, n := range seen {
				if n > tolerated || !slices.Contains(availability, check) {
					t.Errorf("%d violations: %s", n, check)
				}
			}
			if len(seen) > 0 {
				t.Logf("to reproduce: make torture STORES=%s TIME=%v TTL=%v SEED=%x", name, duration, ttl, seed)
			}
		})
	}
}
