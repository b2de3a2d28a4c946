package sim

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
	"github.com/quorumlock/quorum/internal/test/soak"
)

// sizeOf returns the job for a single configuration.
func sizeOf(t *testing.T, n faultLoad, stores int, ttl time.Duration) *job {
	t.Helper()
	s := &size{faultLoad: n, stores: []int{stores}, ttls: []time.Duration{ttl}, orders: []string{"quorum-at-once"}, strategies: []string{"majority"}, seeds: 1}
	rows, err := s.setups()
	if err != nil {
		t.Fatal(err)
	}
	return newJob(&n, rows[0])
}

// plainRun runs consecutive jobs for an hour with unweighted random faults.
func plainRun(j *job, seed uint64) *sim.Report {
	const clients, hour = 3, time.Hour
	c := sim.Seeded(seed)
	cfg := j.Config
	cfg.Clients, cfg.Keys, cfg.Open, cfg.Duration = clients, clients, true, hour
	cfg.Plan.Noise = j.noise()
	for i := range cfg.Stores {
		for _, at := range j.outage.startTimes(c, hour) {
			cfg.Plan.Faults = append(cfg.Plan.Faults, sim.Fault{Kind: sim.Forget, At: at, For: j.outage.duration, Stores: core.Mask(0).With(i)})
		}
	}
	for i := range clients {
		for _, at := range j.pause.startTimes(c, hour) {
			cfg.Plan.Faults = append(cfg.Plan.Faults, sim.Fault{Kind: sim.Pause, At: at, For: j.pause.duration, Clients: []int{i}})
		}
	}
	cfg.Program = func(c *sim.Client) {
		var next func()
		next = func() {
			lost := false
			c.Acquire(sim.Request{Key: c.ID(), Wait: acquireWait, Order: cfg.Order}, func(l *sim.Lease, n core.Notice) {
				switch n.Kind {
				case core.NoticeAcquired:
					c.After(j.hold, func() {
						if !lost {
							l.Release()
						}
					})
				case core.NoticeLost:
					lost = true
					l.Release()
				case core.NoticeFailed, core.NoticeReleased:
					c.After(time.Duration(c.Choose(uint64(time.Minute))), next)
				}
			})
		}
		next()
	}
	return sim.NewWorld(cfg, c).Run()
}

// The estimate from weighted short runs agrees with a direct simulation of a day in which faults
// are frequent enough to measure.
func TestEstimateAgreesWithDirectSimulation(t *testing.T) {
	soak.Long(t)
	t.Parallel()
	calm := loads["calm"]
	with := func(change func(*faultLoad)) faultLoad {
		n := calm
		change(&n)
		return n
	}
	for _, tc := range []struct {
		name   string
		n      faultLoad
		stores int
		ttl    time.Duration
		hours  uint64
		runs   int
	}{
		{"lost messages", with(func(n *faultLoad) { n.loss = 100_000 }), 3, 2 * time.Second, 3, 600},
		{"outages of the only store", with(func(n *faultLoad) { n.outage = rate{duration: time.Minute, every: time.Hour} }), 1, 10 * time.Second, 50, 200},
		{"outages of two of three stores", with(func(n *faultLoad) { n.outage = rate{duration: 5 * time.Minute, every: time.Hour} }), 3, 10 * time.Second, 60, 600},
		{"pauses", with(func(n *faultLoad) { n.pause = rate{duration: 8 * time.Second, every: 10 * time.Minute} }), 3, 10 * time.Second, 15, 200},
	} {
		j := sizeOf(t, tc.n, tc.stores, tc.ttl)
		plain := sim.Report{}
		for seed := range tc.hours {
			plain.Add(plainRun(j, seed))
		}
		o := j.estimate(tc.runs, 1)
		lost, unavailable := float64(plain.Lost[core.LostExpired])/float64(plain.Acquired), float64(plain.Failed[core.FailureNoQuorum])/float64(plain.Asked)
		for _, part := range []struct {
			what             string
			plain, estimated float64
		}{{"lost", lost, o.lost}, {"without a lock", unavailable, o.unavailable}} {
			t.Logf("%s: %.5f %s, estimated %.5f, of %d jobs", tc.name, part.plain, part.what, part.estimated, plain.Asked)
			if max(part.plain, part.estimated) > 0.001 && (part.estimated > 1.7*part.plain || part.plain > 1.7*part.estimated) {
				t.Errorf("%s: the estimate and the direct simulation differ by more than a factor of 1.7", tc.name)
			}
		}
	}
}
