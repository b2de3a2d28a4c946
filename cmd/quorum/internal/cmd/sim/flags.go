package sim

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/scenario"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/sim"
)

// rate is a flag for the duration and frequency of a fault, such as 5 minutes every 30 days.
type rate struct {
	duration     time.Duration // 0 means never
	every        time.Duration // 0 means once per job
	defaultEvery time.Duration // the default for every
}

// Set parses "5m/30d", or "5m" with the default period.
func (r *rate) Set(text string) error {
	duration, every, both := strings.Cut(text, "/")
	d, err := scenario.ParseTime(duration)
	if err != nil {
		return err
	}
	out := rate{duration: d, every: r.defaultEvery, defaultEvery: r.defaultEvery}
	if both {
		if !strings.ContainsAny(every, "0123456789") { // 3s/hour
			every = "1" + strings.TrimSpace(every)
		}
		if out.every, err = scenario.ParseTime(every); err != nil {
			return err
		}
		if out.every <= out.duration {
			return errors.New("the duration must be shorter than the period")
		}
		if out.every < time.Second { // each occurrence takes memory
			return errors.New("the period must be at least 1s")
		}
	}
	*r = out
	return nil
}

// Type implements pflag.Value.
func (r *rate) Type() string { return "time[/period]" }

func (r *rate) String() string {
	switch {
	case r.duration == 0:
		return "0s"
	case r.every == 0:
		return shortTime(r.duration)
	}
	return shortTime(r.duration) + "/" + shortTime(r.every)
}

// within returns the probability that the fault starts at least once within d.
func (r *rate) within(d time.Duration) float64 {
	if r.duration == 0 {
		return 0
	}
	return min(1, float64(d)/float64(r.every))
}

// startTimes samples the fault's start times between 0 and d, given that there is at least one.
func (r *rate) startTimes(c sim.Choices, d time.Duration) (out []time.Duration) {
	if r.duration == 0 {
		return nil
	}
	for at := time.Duration(c.Choose(sim.OfPlan, uint64(min(d, r.every)))); at < d; at += r.every {
		out = append(out, at)
	}
	return out
}

// shortTime formats a duration without zero units, using days where possible.
func shortTime(d time.Duration) string {
	if day := 24 * time.Hour; d >= day && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return display.Short(d)
}

// percentFlag is a percentage flag stored in parts per million.
type percentFlag uint64

// Set parses a percentage such as "1%".
func (s *percentFlag) Set(text string) error {
	ppm, err := scenario.ParseShare(text)
	*s = percentFlag(ppm)
	return err
}

// Type implements pflag.Value.
func (s *percentFlag) Type() string { return "percent" }

func (s *percentFlag) String() string { return fmt.Sprintf("%g%%", float64(*s)/10_000) }
