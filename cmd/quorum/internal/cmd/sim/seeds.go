package sim

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/internal/sim"
)

// seedRunner runs seeds in parallel, which does not affect their results.
type seedRunner struct {
	run      func(seed uint64) *sim.Report
	progress *progress
	until    time.Time // zero means no deadline
	stopped  os.Signal // the signal that interrupted the run, or nil

	mu               sync.Mutex
	closed           bool // the results below are final
	total            sim.Report
	failed           []*sim.Report // in the order of their seeds
	nondeterministic []uint64      // seeds that were not deterministic
}

// repeatEvery selects the seeds that run twice to verify determinism.
const repeatEvery = 20

// stopGrace is how long an interrupted run waits for seeds in progress. A seed with hundreds of
// clients may take minutes.
const stopGrace = time.Second

// all runs n seeds starting at first. It stops early at the deadline or on a signal, which it
// stores in r.stopped.
func (r *seedRunner) all(first uint64, n, jobs int, stop <-chan os.Signal) *sim.Report {
	var next, stopped atomic.Int64
	done := make(chan struct{})
	running := sync.WaitGroup{}
	for range min(jobs, n) {
		running.Go(func() {
			for stopped.Load() == 0 && (r.until.IsZero() || time.Now().Before(r.until)) {
				i := next.Add(1) - 1
				if i >= int64(n) {
					return
				}
				r.one(first + uint64(i))
			}
		})
	}
	go func() { // ends when the running seeds finish
		running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case r.stopped = <-stop:
		stopped.Store(1)
		select {
		case <-done:
		case <-time.After(stopGrace):
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	r.progress.end()
	return &r.total
}

func (r *seedRunner) one(seed uint64) {
	report := r.run(seed)
	deterministic := seed%repeatEvery != 0 || r.run(seed).Hash == report.Hash
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	r.total.Add(report)
	r.total.Violations = nil
	if !deterministic {
		r.nondeterministic = append(r.nondeterministic, seed)
	}
	if len(report.Violations) > 0 {
		at, _ := slices.BinarySearchFunc(r.failed, seed, func(o *sim.Report, seed uint64) int { return cmp.Compare(o.Seed, seed) })
		r.failed = slices.Insert(r.failed, at, report)
	}
	r.progress.step(r.total.Runs, len(r.failed))
}

// progress is a status line that is updated in place on a terminal, and printed periodically
// elsewhere, such as in CI logs.
type progress struct {
	out      io.Writer
	terminal bool
	n        int // the total number of seeds, or 0 if unknown
	began    time.Time
	shown    time.Time
}

// logEvery is the interval between progress lines when the output is not a terminal.
const logEvery = time.Minute

func newProgress(out io.Writer, n int) *progress {
	terminal := layout.IsTerminal(out) && os.Getenv("TERM") != "dumb"
	return &progress{out: out, terminal: terminal, n: n, began: time.Now(), shown: time.Now()}
}

func (p *progress) step(runs, failed int) {
	now := time.Now()
	every, format := logEvery, "%s\n"
	if p.terminal {
		every, format = 100*time.Millisecond, "\r\x1b[K%s"
	}
	if p.out == nil || now.Sub(p.shown) < every {
		return
	}
	p.shown = now
	text := fmt.Sprintf("%d seeds, %d failed", runs, failed)
	if p.n > 0 {
		left := time.Duration(float64(now.Sub(p.began)) / float64(runs) * float64(p.n-runs))
		text = fmt.Sprintf("%d of %d seeds, %d failed, %v left", runs, p.n, failed, left.Round(time.Second))
	}
	_, _ = fmt.Fprintf(p.out, format, text)
}

func (p *progress) end() {
	if p.out != nil && p.terminal {
		_, _ = fmt.Fprint(p.out, "\r\x1b[K")
	}
}
