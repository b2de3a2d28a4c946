package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

var stalled = workload{
	seed: 7, primitive: slots, size: 2, wakeup: watch, roundTrip: 10 * ms, ttl: 5 * time.Second,
	hold: 100 * ms, load: halfLoad, burst: 1, fault: stall,
}

func always(o outcomes) measureFunc { return except(o, nil) }

func except(usual, other outcomes, inTrials ...int) measureFunc {
	return func(_ workload, trial int) (outcomes, error) {
		if slices.Contains(inTrials, trial) {
			return other, nil
		}
		return usual, nil
	}
}

func crashing(workload, int) (outcomes, error) { return nil, errors.New("crashed") }

func TestJudge(t *testing.T) {
	fast, slow := outcomes{tailWait: 1}, outcomes{tailWait: 3}
	collapsed, overlapping := outcomes{abnormal: 1}, outcomes{overlaps: 1}
	for _, c := range []struct {
		name       string
		base, tree measureFunc
		failure    string
		trials     int
	}{
		{"unchanged", always(fast), always(fast), "", 1},
		{"better", always(slow), always(fast), "", 1},
		{"worse", always(fast), always(slow), "p99: 1 -> 3", trials},
		{"nearly always worse", always(fast), except(slow, fast, 2, 9), "p99", trials},
		{"often worse", always(fast), except(slow, fast, 2, 4, 9), "", 9},
		{"nothing done", always(outcomes{done: 50}), always(nil), "done: 50 -> 0", trials},
		{"both collapse", always(collapsed), always(collapsed), "no recovery", trials},
		{"one collapse", always(fast), except(fast, collapsed, 1), "", 4},
		{"only the base collapses", always(collapsed), always(nil), "", 1},
		{"both overlap", always(overlapping), always(overlapping), "overlapping", 0},
		{"one overlap", always(fast), except(slow, overlapping, 3), "trial 3", 2},
		{"crash", always(fast), crashing, "working tree crashed", 0},
		{"crash of the base", crashing, always(fast), "base crashed", 0},
		{"intended", always(outcomes{requests: 10}), always(outcomes{requests: 30}), "", 1},
		{"more than intended", always(outcomes{requests: 10}), always(outcomes{requests: 31}), "requests", trials},
	} {
		v := judge{c.base, c.tree, []intendedChange{exampleChange}}.row(stalled)
		got := strings.Join(v.failures, "; ")
		if (got == "") != (c.failure == "") || !strings.Contains(got, c.failure) || len(v.trials) != c.trials {
			t.Errorf("%s: %q after %d trials, want %q after %d", c.name, got, len(v.trials), c.failure, c.trials)
		}
	}
}

func TestEveryMissedRecoveryIsPrinted(t *testing.T) {
	collapsed := always(outcomes{abnormal: 1})
	for _, w := range defaultWorkloads() {
		v := judge{base: collapsed, tree: collapsed}.row(w)
		missed, failed, noted := w.fault != noFault, len(v.failures) > 0, len(v.notes) > 0
		if failed != missed || noted {
			t.Errorf("%v: failures %q, notes %q", w, v.failures, v.notes)
		}
	}
}

func TestThresholds(t *testing.T) {
	for _, c := range []struct {
		name                   outcome
		base, tolerated, worse float64
	}{
		{done, 100, 48, 46},
		{requests, 10, 19.9, 20.1},
		{medianWait, 0.01, 0.029, 0.031},
		{tailWait, 1, 2, 2.02},
		{recovery, 0, 0.37, 0.39},
		{noQuorum, 0, 3, 4},
		{lost, 0, 0, 1},
	} {
		if isWorse(stalled, c.name, c.base, c.tolerated) || !isWorse(stalled, c.name, c.base, c.worse) {
			t.Errorf("%s: the threshold for %v is not between %v and %v", c.name, c.base, c.tolerated, c.worse)
		}
	}
}

func TestReportOfAFailure(t *testing.T) {
	var out strings.Builder
	r := report{out: &out, base: "abc", maxFailures: 1}
	if r.compare(judge{base: always(nil), tree: crashing}, []workload{stalled, stalled, stalled}, 1) == nil {
		t.Error("the comparison passed")
	}
	for _, want := range []string{stalled.String(), "crashed", "BASE=abc scripts/compare -v -rows 7", "Skipped 2 rows"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
}
