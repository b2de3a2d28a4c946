//go:build linux

package torture

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum/quorumsim"
)

// verdict is the result of a run. The run has failed if there are violations. Otherwise it is
// inconclusive if there are doubts, and has passed if there are none.
type verdict struct {
	violations []quorumsim.Violation
	doubts     []quorumsim.Violation // an overload, and the findings that delays may have caused
}

// overloadLimit is the share of a run for which delays that the test did not cause may keep a worker
// from using a quorum. Failures in that time are excused, so a higher share could hide bugs.
const overloadLimit = 0.05

// judge returns the verdict on a run. Safety violations always count. Availability can be judged
// only if the machine kept up with the workload.
func (r *record) judge() verdict {
	injected, observed := r.injected(), r.observed()
	v := verdict{violations: r.checkSafety(), doubts: r.overload(injected, observed)}
	unexplained := append(r.checkAvailability(observed), r.checkActivity()...)
	if len(v.doubts) > 0 { // such a machine also has many delays that are too short for the probes
		v.doubts = append(v.doubts, unexplained...)
		return v
	}
	if v.violations = append(v.violations, unexplained...); len(v.violations) > 0 {
		return v
	}
	for _, found := range r.checkAvailability(injected) {
		// Even an idle machine has an occasional delay that fails a call or costs a waiter its turn.
		if found.Check != "class" && found.Check != "unfair" {
			v.doubts = append(v.doubts, found)
		}
	}
	if took := r.shutdown.Duration(); took > r.settings.ttl*2/3 {
		v.doubts = append(v.doubts, quorumsim.Violation{Check: "left", Text: fmt.Sprintf("the final listing took until %v after the shutdown, so leftover votes may have expired", took)})
	}
	return v
}

// overload describes each current worker whose delays exceed [overloadLimit].
func (r *record) overload(injected, observed excuses) []quorumsim.Violation {
	var v violations
	duration := r.shutdown.Until.Sub(r.start)
	for worker := range r.settings.workers {
		delayed := observed.unavailable[worker].without(injected.unavailable[worker]).total()
		if !r.settings.released(worker) && delayed.Seconds() > overloadLimit*duration.Seconds() {
			v.add("overload", 0, "", "the machine delayed worker %d for %v of %v", worker, delayed.Round(time.Millisecond), duration.Round(time.Second))
		}
	}
	return v.found
}

// checkActivity reports the parts of the workload that never succeeded, and so were not tested.
func (r *record) checkActivity() []quorumsim.Violation {
	var v violations
	held := map[int]bool{}
	for _, a := range r.attempts {
		held[r.worker(a.Client)] = held[r.worker(a.Client)] || a.Held != (span{})
	}
	for worker := range r.settings.workers {
		if !held[worker] {
			v.add("idle", 0, "", "worker %d (%s) never held a lock", worker, r.settings.version(worker))
		}
	}
	if r.aborted != nil {
		v.add("idle", 0, "", "the run ended early: %v", r.aborted)
	}
	if len(r.values) == 0 {
		v.add("idle", 0, "", "no worker completed a value operation")
	}
	return v.found
}

func TestSlowMachineMakesARunInconclusive(t *testing.T) {
	const passed, failed, inconclusive = "passed", "failed", "inconclusive"
	overload := func(r *record) { slow(r, 40, 50, 0, 1, 2) }
	for _, row := range []struct {
		name   string
		inject func(r *record)
		want   string
	}{
		{"one short delay", func(r *record) { stalls(r, 20, 21, 0) }, passed},
		{"a short delay fails a call", func(r *record) { stalls(r, 20, 21, 0); fails(r, 20, "no quorum") }, passed},
		{"the probes notice an injected fault", func(r *record) { down(r, 40, 50, 0, 1, 2); overload(r) }, passed},
		{"a minority is slow throughout", func(r *record) { slow(r, 0, 60, 0, 1) }, passed},
		{"overload without a failure", overload, inconclusive},
		{"many short delays", func(r *record) {
			for i := range 10 {
				stalls(r, float64(5*i), float64(5*i)+0.6, 1)
			}
		}, inconclusive},
		{"a delay ends a lease", func(r *record) { stalls(r, 18, 20.5, 0); ends(r, 20, "lost") }, inconclusive},
		{"a delay ends a lease, and another is lost without a cause", func(r *record) {
			stalls(r, 18, 20.5, 0)
			ends(r, 20, "lost")
			ends(r, 30, "lost")
		}, failed},
		{"overload and a lost lease", func(r *record) { overload(r); ends(r, 20, "lost") }, inconclusive},
		{"overload and two holders", func(r *record) {
			overload(r)
			r.change(44, func(a *attempt) { a.Held.Until, a.Ended = at(45.3), at(45.4) })
		}, failed},
		{"overload and a panic", func(r *record) { overload(r); r.output[0] = []string{"panic: boom"} }, failed},
		{"a vote remains after a delayed shutdown", func(r *record) { r.left = []string{"a vote"}; stalls(r, 60, 61, 0) }, inconclusive},
		{"the final listing is late", func(r *record) { r.shutdown.Until = at(63) }, inconclusive},
		{"a change cannot be completed", func(r *record) { r.aborted = errors.New("exit status 69") }, failed},
		{"overload prevents a change", func(r *record) { overload(r); r.aborted = errors.New("exit status 69") }, inconclusive},
		{"a worker never holds a lock", func(r *record) { r.settings.workers = 3 }, failed},
	} {
		t.Run(row.name, func(t *testing.T) {
			r := validRecord()
			row.inject(r)
			v, got := r.judge(), passed
			if len(v.violations) > 0 {
				got = failed
			} else if len(v.doubts) > 0 {
				got = inconclusive
			}
			if got != row.want {
				t.Errorf("got %s with %+v, want %s", got, v, row.want)
			}
		})
	}
}
