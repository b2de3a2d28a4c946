package sim

import (
	"fmt"
	"math/bits"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/core"
)

// Report is the result of one run or of several.
type Report struct {
	Runs              int
	Seed              uint64 // single run only
	Hash              uint64 // single run only; identical runs have the same hash
	Config            Config // single run only, with defaults applied
	Plan              Plan   // single run only
	Events            int64
	Elapsed           time.Duration // simulated
	Faults            [FaultKinds]int
	Asked             int // acquisitions requested
	Attempts          int
	Messages          int
	Acquired          int
	Failed            [core.FailureAbandoned + 1]int
	Renewed           int
	Moves             int // moves of held leases during a membership change
	Promoted          int // readers that became writers
	Demoted           int // writers that became readers
	ModeChangesFailed int // changes of mode that failed
	Missed            int // renewals that reached no quorum
	Lost              [core.LostClosed + 1]int
	Released          int // completed calls of Release; may exceed Acquired
	Refills           int // recoveries: stores that left quarantine
	Alone             int // recoveries without a quorum of other stores
	Writes            int
	Refused           int                     // writes that the fenced resource rejected
	Stale             int                     // stale writes that the unfenced resource accepted
	Contended         int                     // attempts that failed because of another holder
	Taken             Spread                  // time to acquire a lock
	Held              Spread                  // time for which a lock was held
	Wakes             [core.WakeEnded + 1]int // notifications that reached a lease, by kind
	LostWakes         int                     // lost notifications
	Violations        []Violation
	Trace             *Trace // if Config.Trace is set
}

// Add adds the counts of another report. Hash, plan, trace and seed stay the same.
func (r *Report) Add(o *Report) {
	r.Runs += o.Runs
	r.Events += o.Events
	r.Elapsed += o.Elapsed
	for i := range r.Faults {
		r.Faults[i] += o.Faults[i]
	}
	for i := range r.Failed {
		r.Failed[i] += o.Failed[i]
	}
	for i := range r.Lost {
		r.Lost[i] += o.Lost[i]
	}
	for i := range r.Wakes {
		r.Wakes[i] += o.Wakes[i]
	}
	for _, p := range [...][2]*int{
		{&r.Asked, &o.Asked}, {&r.Attempts, &o.Attempts}, {&r.Messages, &o.Messages}, {&r.Acquired, &o.Acquired},
		{&r.Renewed, &o.Renewed}, {&r.Moves, &o.Moves}, {&r.Promoted, &o.Promoted}, {&r.Demoted, &o.Demoted}, {&r.ModeChangesFailed, &o.ModeChangesFailed}, {&r.Missed, &o.Missed}, {&r.Released, &o.Released}, {&r.Refills, &o.Refills},
		{&r.Alone, &o.Alone}, {&r.Writes, &o.Writes}, {&r.Refused, &o.Refused}, {&r.Stale, &o.Stale}, {&r.Contended, &o.Contended}, {&r.LostWakes, &o.LostWakes},
	} {
		*p[0] += *p[1]
	}
	r.Taken.add(&o.Taken)
	r.Held.add(&o.Held)
	r.Violations = append(r.Violations, o.Violations...)
}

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

var reasonNames = [core.LostClosed + 1]string{"", "expired", "taken over", "quorum", "max hold", "forced", "closed"}

// ReasonName returns the name of a loss reason. The names are keys in the JSON of quorum sim.
func ReasonName(r core.Reason) string { return reasonNames[r] }

// Spread is a histogram of durations. Its buckets are an eighth of a power of two wide,
// so quantiles are accurate to 12 %.
type Spread struct {
	counts [512]uint32
	N      int
	Max    time.Duration
}

func bucket(d time.Duration) int {
	if d < 8 {
		return int(max(d, 0))
	}
	top := bits.Len64(uint64(d)) - 1
	return (top-2)*8 + int(uint64(d)>>(top-3)&7)
}

// Count adds one duration.
func (s *Spread) Count(d time.Duration) {
	s.counts[bucket(d)]++
	s.N++
	s.Max = max(s.Max, d)
}

func (s *Spread) add(o *Spread) {
	for i := range s.counts {
		s.counts[i] += o.counts[i]
	}
	s.N += o.N
	s.Max = max(s.Max, o.Max)
}

// Quantile returns the given quantile of the durations, or 0 if there are none.
func (s *Spread) Quantile(part float64) time.Duration {
	left := int(part * float64(s.N))
	for i, n := range s.counts {
		left -= int(n)
		if n > 0 && left <= 0 {
			if i < 8 {
				return time.Duration(i)
			}
			top := i/8 + 2
			return min(time.Duration(uint64(8+i%8)<<(top-3)), s.Max)
		}
	}
	return s.Max
}

// String returns the median, the 99th percentile and the maximum.
func (s *Spread) String() string {
	ms := func(d time.Duration) time.Duration { return d.Round(time.Millisecond / 10) }
	return fmt.Sprintf("p50 %v, p99 %v, max %v", ms(s.Quantile(0.5)), ms(s.Quantile(0.99)), ms(s.Max))
}
