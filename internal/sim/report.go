package sim

import (
	"math/bits"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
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
