package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Run runs a simulation to its end.
func Run(cfg Config, choices Choices) *Report { return NewWorld(cfg, choices).Run() }

// String summarizes the report in a few lines.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d runs, %d events, %v simulated\n", r.Runs, r.Events, r.Elapsed.Round(time.Millisecond))
	fmt.Fprintf(&b, "%d requested, %d acquired; %d attempts, %d of them contended; %d messages\n",
		r.Asked, r.Acquired, r.Attempts, r.Contended, r.Messages)
	fmt.Fprintf(&b, "time to acquire %v; held %v\n", &r.Taken, &r.Held)
	b.WriteString("lost:")
	for i, n := range r.Lost {
		if n > 0 {
			fmt.Fprintf(&b, " %s %d", reasonNames[i], n)
		}
	}
	b.WriteString("\nfaults:")
	for i, n := range r.Faults {
		if n > 0 {
			fmt.Fprintf(&b, " %v %d", FaultKind(i), n)
		}
	}
	fmt.Fprintf(&b, "\n%d writes, %d rejected by the fence, %d stale writes accepted without a fence\n", r.Writes, r.Refused, r.Stale)
	fmt.Fprintf(&b, "%d stores left quarantine, %d of them without a quorum\n", r.Refills, r.Alone)
	if r.Wakes != [len(r.Wakes)]int{} {
		b.WriteString("notifications:")
		for i, n := range r.Wakes {
			fmt.Fprintf(&b, " %v %d", core.WakeKind(i), n)
		}
		fmt.Fprintf(&b, "; %d lost\n", r.LostWakes)
	}
	for _, v := range r.Violations {
		fmt.Fprintf(&b, "VIOLATION %v\n", v)
	}
	return b.String()
}

// String returns the median, the 99th percentile and the maximum.
func (s *Spread) String() string {
	ms := func(d time.Duration) time.Duration { return d.Round(time.Millisecond / 10) }
	return fmt.Sprintf("p50 %v, p99 %v, max %v", ms(s.Quantile(0.5)), ms(s.Quantile(0.99)), ms(s.Max))
}

// String names the bugs of the set.
func (m Mutant) String() string {
	var names []string
	for i, name := range mutantNames {
		if m.Has(1 << i) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}
