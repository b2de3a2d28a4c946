package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
	"github.com/quorumlock/quorum/internal/sim/simpage"
)

// writeSummary prints the results of all runs together.
func writeSummary(w io.Writer, r *sim.Report, first uint64) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(name, format string, args ...any) { fmt.Fprintf(t, "%s\t%s\n", name, fmt.Sprintf(format, args...)) }
	row("runs", "%d, seeds %d to %d; %d events, %v simulated", r.Runs, first, first+uint64(max(r.Runs, 1))-1, r.Events, r.Elapsed.Round(time.Second))
	row("faults", "%s", listed(len(r.Faults), func(i int) (string, int) { return sim.FaultKind(i).String(), r.Faults[i] }))
	failed := sum(r.Failed[:])
	row("acquisitions", "%d requested, %d succeeded, %d failed, %d unfinished; %d renewals, %d failed renewals",
		r.Asked, r.Acquired, failed, r.Asked-r.Acquired-failed, r.Renewed, r.Missed) // a killed client leaves its request unfinished
	row("failed", "%s", listed(len(r.Failed), func(i int) (string, int) { return cmp.Or(failureNames[i], "canceled"), r.Failed[i] }))
	row("contention", "%d of %d attempts found the lock held", r.Contended, r.Attempts)
	row("lost", "%s", listed(len(r.Lost), func(i int) (string, int) { return sim.ReasonName(core.Reason(i)), r.Lost[i] }))
	row("messages", "%d, %.1f per attempt", r.Messages, float64(r.Messages)/float64(max(r.Attempts, 1)))
	row("time to acquire", "%s", quantiles(&r.Taken))
	row("time held", "%s", quantiles(&r.Held))
	if r.Config.IsRedlock() {
		row("writes", "%d; stale writes: %d accepted", r.Writes, r.Stale)
		return t.Flush()
	}
	row("writes", "%d; stale writes: %d rejected with fencing, %d accepted without fencing", r.Writes, r.Refused, r.Stale)
	row("quarantine", "%d stores recovered, %d of them without a quorum", r.Refills, r.Alone)
	return t.Flush()
}

func sum(counts []int) (total int) {
	for _, n := range counts {
		total += n
	}
	return total
}

// conclusion summarizes lost locks, exclusion violations and stale writes.
func conclusion(r *sim.Report, failed []*sim.Report) string {
	lost, overlaps := sum(r.Lost[:]), 0
	for _, f := range failed {
		if slices.ContainsFunc(f.Violations, func(v sim.Violation) bool { return v.Checker == sim.Exclusion }) {
			overlaps++
		}
	}
	text := fmt.Sprintf("Of %d leases, %d were lost before their release, and ", r.Acquired, lost)
	if overlaps == 0 {
		text += "holders never overlapped"
	} else {
		text += fmt.Sprintf("holders overlapped in %d of %d runs", overlaps, r.Runs)
	}
	switch {
	case r.Stale == 0:
	case r.Config.IsRedlock():
		text += fmt.Sprintf(".\nRedlock has no fencing, so %d of the writes overwrote newer data", r.Stale)
	default:
		text += fmt.Sprintf(".\nWithout fencing, %d of the writes would have overwritten newer data", r.Stale)
	}
	return text
}

// failureNames are keys in the JSON output and must not change. The first is for acquisitions
// that were canceled before any attempt had failed.
var failureNames = [...]string{"", "held", "no quorum", "mismatch", "expired", "abandoned"}

// listed lists the names whose count is above zero.
func listed(n int, at func(int) (string, int)) string {
	var parts []string
	for i := range n {
		if name, count := at(i); count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count, name))
		}
	}
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, ", ")
}

func quantiles(s *sim.Spread) string {
	at := func(part float64) time.Duration { return readable(s.Quantile(part)) }
	return fmt.Sprintf("p50 %v, p90 %v, p99 %v, max %v", at(0.5), at(0.9), at(0.99), readable(s.Max))
}

// readable rounds a duration to about three digits.
func readable(d time.Duration) time.Duration {
	switch {
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond)
	case d >= time.Second:
		return d.Round(10 * time.Millisecond)
	}
	return d.Round(100 * time.Microsecond)
}

// printedViolations is how many violations are printed.
const printedViolations = 5

// writeViolations prints the first few violations with commands to reproduce them. It also
// minimizes the list of faults for the first one.
func writeViolations(out io.Writer, failed []*sim.Report, w source, version string) {
	fmt.Fprintf(out, "\nFAILED seeds: %d\n", len(failed))
	for i, r := range failed[:min(len(failed), printedViolations)] {
		v := r.Violations[0]
		fmt.Fprintf(out, "\nseed %d, at %v, %v: %s\nreplay: %s    # with quorum %s\n", r.Seed, readable(v.At), v.Checker, v.Text, replayCommand(w, r.Seed), version)
		fmt.Fprintf(out, "draw:   quorum sim explain %s\n", w.flags(r.Seed))
		if i == 0 {
			small := sim.Shrink(r, func(cfg sim.Config) *sim.Report { return w.run(r.Seed, cfg) })
			named := &sim.Trace{Config: small.Config, Plan: small.Plan}
			if from, ok := w.(*fileSource); ok {
				from.file.NameTrace(named)
			}
			fmt.Fprintf(out, "minimized faults:\n%s", indent(simpage.Plan(named)))
		}
	}
}

func indent(text string) string {
	return "  " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n  ") + "\n"
}

// jsonSummary is the output of quorum sim --json. Fields may be added but not changed.
type jsonSummary struct {
	Version          string          `json:"version"`
	FirstSeed        uint64          `json:"first_seed"`
	Runs             int             `json:"runs"`
	Simulated        float64         `json:"simulated_ms"`
	Faults           map[string]int  `json:"faults"`
	Requested        int             `json:"requested"`
	Acquired         int             `json:"acquired"`
	Failed           map[string]int  `json:"failed"`
	Lost             map[string]int  `json:"lost"`
	Attempts         int             `json:"attempts"`
	Messages         int             `json:"messages"`
	AcquireTime      jsonQuantiles   `json:"acquire_ms"`
	HoldTime         jsonQuantiles   `json:"held_ms"`
	Writes           int             `json:"writes"`
	FencedWrites     int             `json:"fenced_writes"`
	StaleWrites      int             `json:"stale_writes"`
	Violations       []jsonViolation `json:"violations"` // the first of each seed that failed
	Nondeterministic []uint64        `json:"nondeterministic_seeds,omitempty"`
}

type jsonQuantiles struct {
	P50 float64 `json:"p50"`
	P90 float64 `json:"p90"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

type jsonViolation struct {
	Seed    uint64  `json:"seed"`
	At      float64 `json:"at_ms"`
	Checker string  `json:"checker"`
	Message string  `json:"message"`
	Replay  string  `json:"replay"`
}

func (c *command) writeJSON(out io.Writer, runner *seedRunner, w source) error {
	r := &runner.total
	summary := jsonSummary{
		Version: c.version, FirstSeed: c.firstSeed, Runs: r.Runs, Simulated: milliseconds(r.Elapsed),
		Requested: r.Asked, Acquired: r.Acquired, Attempts: r.Attempts, Messages: r.Messages,
		Faults:      countsByName(r.Faults[:], func(i int) string { return sim.FaultKind(i).String() }),
		Failed:      countsByName(r.Failed[:], func(i int) string { return failureNames[i] }),
		Lost:        countsByName(r.Lost[:], func(i int) string { return sim.ReasonName(core.Reason(i)) }),
		AcquireTime: quantilesOf(&r.Taken), HoldTime: quantilesOf(&r.Held),
		Writes: r.Writes, FencedWrites: r.Refused, StaleWrites: r.Stale,
		Violations: []jsonViolation{}, Nondeterministic: runner.nondeterministic,
	}
	for _, failed := range runner.failed {
		v := failed.Violations[0]
		summary.Violations = append(summary.Violations, jsonViolation{failed.Seed, milliseconds(v.At), v.Checker.String(), v.Text, replayCommand(w, failed.Seed)})
	}
	return json.NewEncoder(out).Encode(summary)
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func quantilesOf(s *sim.Spread) jsonQuantiles {
	return jsonQuantiles{milliseconds(s.Quantile(0.5)), milliseconds(s.Quantile(0.9)), milliseconds(s.Quantile(0.99)), milliseconds(s.Max)}
}

// countsByName returns the counts that are not zero.
func countsByName(counts []int, name func(int) string) map[string]int {
	named := map[string]int{}
	for i, n := range counts {
		if n > 0 {
			named[name(i)] += n
		}
	}
	return named
}
