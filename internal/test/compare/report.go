package main

import (
	"fmt"
	"io"
	"slices"
	"sync"
)

// report prints each verdict as soon as it is known.
type report struct {
	out         io.Writer
	base        string // the commit
	verbose     bool
	maxFailures int // zero means no limit

	mu             sync.Mutex
	judged, failed int
}

// compare returns an error if any row fails.
func (r *report) compare(j judge, rows []workload, jobs int) error {
	fmt.Fprintf(r.out, "Comparing the working tree with %s.\n", r.base)
	queue := make(chan workload, len(rows))
	for _, w := range rows {
		queue <- w
	}
	close(queue)
	var workers sync.WaitGroup
	for range jobs {
		workers.Go(func() {
			for w := range queue {
				if !r.isFull() {
					r.add(j.row(w))
				}
			}
		})
	}
	workers.Wait()
	if skipped := len(rows) - r.judged; skipped > 0 {
		fmt.Fprintf(r.out, "Skipped %d rows; scripts/compare -failures 0 continues after any number of failures.\n", skipped)
	}
	if r.failed > 0 {
		return fmt.Errorf("%d of %d rows failed", r.failed, r.judged)
	}
	fmt.Fprintf(r.out, "PASS: 0 of %d rows failed\n", r.judged)
	return nil
}

func (r *report) isFull() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.maxFailures > 0 && r.failed >= r.maxFailures
}

func (r *report) add(v verdict) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.judged++
	heading := "ok"
	switch {
	case len(v.failures) > 0:
		r.failed++
		heading = "--- FAIL" // .ci/run repeats such lines at the end of its log
	case len(v.notes) > 0:
		heading = "note"
	case !r.verbose:
		return
	}
	fmt.Fprintf(r.out, "%s: row %d: %v\n", heading, v.workload.seed, v.workload)
	for _, line := range slices.Concat(v.failures, v.notes) {
		fmt.Fprintf(r.out, "    %s\n", line)
	}
	if r.verbose && len(v.trials) > 0 {
		fmt.Fprintf(r.out, "    base: %v\n    tree: %v\n    trials: %d\n", v.trials[0].base, v.trials[0].tree, len(v.trials))
	}
	fmt.Fprintf(r.out, "    replay: BASE=%s scripts/compare -v -rows %d\n", r.base, v.workload.seed)
}
