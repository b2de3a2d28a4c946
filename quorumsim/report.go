package quorumsim

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
	"github.com/quorumlock/quorum/internal/sim/simpage"
)

// Report is the result of a run. Its statistics cover only Duration, whereas the [History]
// includes the final checks.
type Report struct {
	Seed   uint64
	Digest uint64 // hash of everything that happened; equal for equal runs

	Asked    int // acquisitions started
	Acquired int
	Failed   int
	Renewed  int
	Missed   int // renewals that reached too few stores
	Lost     int
	Released int
	Taken    int // writes that a resource accepted
	Refused  int // writes that a resource rejected
	Messages int // requests to stores

	Network    string   // describes the configured or generated network conditions
	Faults     []string // one line per fault, including the short client pauses of a swarm
	Elapsed    time.Duration
	History    History
	Violations []Violation

	world *sim.Report
	names []string // key names
}

func (r *Report) count(what What) {
	switch what {
	case Asks:
		r.Asked++
	case Acquires:
		r.Acquired++
	case Fails:
		r.Failed++
	case Renews:
		r.Renewed++
	case Misses:
		r.Missed++
	case Loses:
		r.Lost++
	case Releases:
		r.Released++
	case Takes:
		r.Taken++
	case Refuses:
		r.Refused++
	}
}

// String summarizes the report in a few lines, without the history.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %d requested, %d acquired, %d failed, %d lost, %d released\n",
		r.Seed, r.Asked, r.Acquired, r.Failed, r.Lost, r.Released)
	fmt.Fprintf(&b, "%d renewals, %d failed renewals; %d messages\n", r.Renewed, r.Missed, r.Messages)
	fmt.Fprintf(&b, "%d writes accepted, %d rejected\n", r.Taken, r.Refused)
	fmt.Fprintf(&b, "%s\n", r.Network)
	for _, f := range r.Faults {
		fmt.Fprintf(&b, "fault: %s\n", f)
	}
	for _, v := range r.Violations {
		fmt.Fprintf(&b, "VIOLATION %v\n", v)
	}
	return b.String()
}

// Page writes a web page that shows the run's outcome, leases, faults and messages. It requires
// [Config.Trace], which [Shrink] sets.
func (r *Report) Page(out io.Writer) error {
	if r.world == nil || r.world.Trace == nil {
		return errors.New("quorumsim: Page requires a run with Config.Trace set")
	}
	trace := *r.world.Trace
	trace.Keys = r.names
	show := simpage.Show{Title: fmt.Sprintf("Seed %d", r.Seed), Trace: &trace, Violations: r.world.Violations}
	for _, v := range r.Violations {
		if concernsWrites(v) {
			show.External = append(show.External, simpage.Violation{Check: v.Check, At: v.At, Text: v.Text})
		}
	}
	return simpage.Page(out, show)
}

// writeEvents maps the write events of jobs to trace events.
var writeEvents = map[What]sim.EventKind{Writes: sim.Writes, Takes: sim.WriteDone, Refuses: sim.WriteFails}

// traceWrite adds a job's write to the trace, which otherwise has only the simulator's own events.
func (r *run) traceWrite(e Event) {
	what, ok := writeEvents[e.What]
	trace := r.world.Report().Trace
	if !ok || trace == nil {
		return
	}
	trace.Events = append(trace.Events, sim.Event{
		At: e.At, What: what, Client: e.Client, Store: -1, Token: e.Token, Fenced: !slices.Contains(r.cfg.NoFence, e.Resource),
		Msg: 1<<63 | uint64(e.Client), // a job has one write in progress
	})
}
