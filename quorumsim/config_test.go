package quorumsim

import (
	"strings"
	"testing"
	"time"
)

// acquireLoop is a job that continues if it does not get the lock.
func acquireLoop(ask Ask) func(*Job) {
	return func(j *Job) {
		for {
			if lease, err := j.Acquire("k", ask); err == nil {
				_ = lease.Release()
			}
		}
	}
}

func extending(ttl time.Duration) func(*Job) {
	return func(j *Job) {
		if lease, err := j.Acquire("k", Ask{}); err == nil {
			_ = lease.Extend(ttl)
		}
	}
}

func TestInvalidConfigIsRejected(t *testing.T) {
	job := func(*Job) {}
	never := func(uint32, int) bool { return false }
	any2 := func(v uint32, _ int) bool { return v&3 != 0 }
	odd := func(v uint32, _ int) bool { return v == 1 }
	for _, c := range []struct {
		cfg  Config
		want string
	}{
		{Config{}, "exactly one of Job and Script"},
		{Config{Job: job, Script: "0s 0 log x"}, "exactly one of Job and Script"},
		{Config{Job: job, Stores: 17}, "17 stores"},
		{Config{Job: job, Strategy: never}, "not met even by all 5"},
		{Config{Job: job, Strategy: any2}, "disjoint quorums"},
		{Config{Job: job, Strategy: odd}, "not monotonic"},
		{Config{Job: job, Order: 4}, "order 4"},
		{Config{Job: job, TTL: time.Millisecond}, "100 ms <= TTL"},
		{Config{Job: job, TTL: time.Minute, MaxTTL: time.Second}, "TTL <= MaxTTL"},
		{Config{Job: job, RenewEvery: 14 * time.Second}, "at most half of the TTL"},
		{Config{Job: job, Jitter: -1}, "must not be negative"},
		{Config{Job: job, Duration: 25 * time.Hour}, "between 0s and 24h"},
		{Config{Job: job, Clients: -1}, "-1 clients"},
		{Config{Job: job, Swarm: true, Faults: []Fault{{Kind: Crash}}}, "cannot combine Faults with Swarm"},
		{Config{Job: job, Faults: []Fault{{Kind: "flood"}}}, `"flood" is not one of partition, `},
		{Config{Job: job, Faults: []Fault{{Kind: Crash, Stores: []int{5}}}}, "store index 5 is out of range for 5 stores"},
		{Config{Job: job, Faults: []Fault{{Kind: Pause, Clients: []int{3}}}}, "only 3 clients"},
		{Config{Job: job, Faults: []Fault{{Kind: Pause, Stores: []int{3}}}}, "applies to clients, not stores"},
		{Config{Job: job, Faults: []Fault{{Kind: Crash, Clients: []int{0}}}}, "applies to stores, not clients"},
		{Config{Job: job, Faults: []Fault{{Kind: Crash, From: 2 * time.Minute}}}, "must start between 0s and the end of the run"},
		{Config{Job: job, Faults: []Fault{{Kind: Crash, From: 20, To: 10}}}, "ends before it begins"},
		{Config{Job: job, Faults: []Fault{{Kind: Lossy, PPM: 2_000_000}}}, "between 0 and 1,000,000"},
		{Config{Job: job, Faults: []Fault{{Kind: Slow, By: -1}}}, "must not be negative"},
		{Config{Job: job, Faults: []Fault{{Kind: Drift, PPM: -1_000_000}}}, "rate is out of range"},
		{Config{Job: acquireLoop(Ask{TTL: 2 * time.Minute})}, "TTL <= MaxTTL 1m0s"},
		{Config{Job: acquireLoop(Ask{Wait: -1})}, "must not be negative"},
		{Config{Job: extending(2 * time.Minute)}, "Extend k by 2m0s: must be positive and at most MaxTTL 1m0s"},
		{Config{Script: "\n# nothing\n"}, "script: no steps found"},
		{Config{Script: "0s 0 acquire"}, "line 1: "},
		{Config{Script: "\nsoon 0 acquire k"}, `line 2: time "soon"`},
		{Config{Script: "2m 0 acquire k"}, "the end of the run, 1m0s"},
		{Config{Script: "0s 3 acquire k"}, `client "3"`},
		{Config{Script: "0s 0 steal k"}, "is not one of: acquire KEY"},
		{Config{Script: "0s 0 acquire k wait"}, `"wait" is not one of`},
		{Config{Script: "0s 0 acquire k wait=0s"}, "positive duration"},
		{Config{Script: "0s 0 acquire k ttl=2m"}, "the maximum TTL, 1m0s"},
		{Config{Script: "0s 0 extend k 2m"}, "MaxTTL 1m0s"},
		{Config{Script: "0s 0 write k"}, "write KEY RESOURCE"},
		{Config{Script: "0s 0 release k now"}, "release KEY"},
	} {
		r, err := Run(c.cfg, 1)
		if err == nil || r != nil || !strings.Contains(err.Error(), c.want) || !strings.HasPrefix(err.Error(), "quorumsim: ") {
			t.Errorf("%+v: got error %v, want one that contains %q", c.cfg, err, c.want)
		}
	}
}

func TestStrategyDeterminesAvailability(t *testing.T) {
	one := []Fault{{Kind: Partition, Stores: []int{4}}}
	first := func(v uint32, _ int) bool { return v&1 != 0 } // store 0 decides alone
	for _, c := range []struct {
		name     string
		strategy func(uint32, int) bool
		faults   []Fault
		acquired bool
	}{
		{"majority, one store unreachable", nil, one, true},
		{"unanimous", Unanimous, nil, true},
		{"unanimous, one store unreachable", Unanimous, one, false},
		{"only the first store counts, others unreachable", first, []Fault{{Kind: Partition, Stores: []int{1, 2, 3, 4}}}, true},
		{"only the first store counts and is unreachable", first, []Fault{{Kind: Partition, Stores: []int{0}}}, false},
	} {
		r := mustRun(t, Config{Script: "1s 0 acquire k try", Strategy: c.strategy, Faults: c.faults}, 1)
		if (r.Acquired == 1) != c.acquired || len(r.Violations) > 0 {
			t.Errorf("%s: %v", c.name, r)
		}
	}
}
