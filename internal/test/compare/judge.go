package main

import (
	"fmt"
	"slices"
)

// Exact replay makes a verdict repeatable, but any change to the library can change all schedules. A
// check therefore fails a row only if it fails in the first trial and passes in at most maxPasses trials.
// If an outcome is right at its threshold, so that every other trial fails, that happens once in 5,000 rows.
const (
	trials    = 20
	maxPasses = 2
)

type measureFunc func(w workload, trial int) (outcomes, error)

type judge struct {
	base, tree measureFunc
	intended   []intendedChange
}

// pair is the result of one trial on both versions.
type pair struct{ base, tree outcomes }

type verdict struct {
	workload workload
	trials   []pair
	failures []string
	notes    []string
}

// row runs trials for as long as an outcome is suspect. A crash, a hang or an overlap needs no confirmation.
func (j judge) row(w workload) verdict {
	v := verdict{workload: w}
	suspects := append([]outcome{abnormal}, compared...)
	for len(suspects) > 0 && len(v.trials) < trials {
		p, err := j.runTrial(w, len(v.trials)+1)
		if err != nil {
			v.failures = []string{err.Error()}
			return v
		}
		v.trials = append(v.trials, p)
		suspects = slices.DeleteFunc(suspects, func(name outcome) bool { return j.isCleared(w, name, v.trials) })
	}
	for _, name := range suspects {
		v.failures = append(v.failures, describe(name, v.trials))
	}
	if missesRecovery(w, v.trials[0].tree) && !slices.Contains(suspects, abnormal) {
		v.notes = append(v.notes, "not confirmed: "+describe(abnormal, v.trials[:1]))
	}
	return v
}

func (j judge) runTrial(w workload, trial int) (p pair, err error) {
	if p.tree, err = rejectOverlaps(j.tree(w, trial)); err != nil {
		return p, fmt.Errorf("trial %d of the working tree %w", trial, err)
	}
	if p.base, err = rejectOverlaps(j.base(w, trial)); err != nil {
		return p, fmt.Errorf("trial %d of the base %w", trial, err)
	}
	return p, nil
}

func rejectOverlaps(o outcomes, err error) (outcomes, error) {
	if o[overlaps] > 0 {
		return nil, fmt.Errorf("had %v overlapping holders", o[overlaps])
	}
	return o, err
}

func (j judge) isCleared(w workload, name outcome, results []pair) bool {
	passes := 0
	for _, p := range results {
		if !j.fails(w, name, p) {
			passes++
		}
	}
	return !j.fails(w, name, results[0]) || passes > maxPasses
}

func (j judge) fails(w workload, name outcome, p pair) bool {
	if name == abnormal {
		return missesRecovery(w, p.tree)
	}
	base, tree := p.base[name], p.tree[name]
	isIntended := slices.ContainsFunc(j.intended, func(c intendedChange) bool { return c.accepts(w, name, base, tree) })
	return isWorse(w, name, base, tree) && !isIntended
}

// describe states the medians of an outcome.
func describe(name outcome, results []pair) string {
	var bases, trees []float64
	for _, p := range results {
		bases, trees = append(bases, p.base[name]), append(trees, p.tree[name])
	}
	base, tree := percentile(bases, 50), percentile(trees, 50)
	if name == abnormal {
		return fmt.Sprintf("no recovery within %d TTLs: %.0f%% of the later work is slow or fails (base: %.0f%%)", recoveryTTLs, 100*tree, 100*base)
	}
	return fmt.Sprintf("%s: %.4g -> %.4g", name, base, tree)
}
