package scenario

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
)

const (
	// defaultSeed selects the run of a workload whose file has no seed.
	defaultSeed = 1
	// maxDrawn is the most events on a page, which then has about 40 MB.
	maxDrawn = 100_000
	// MaxTraced is the most events in a trace, including those before the part that is drawn.
	MaxTraced = 2_000_000
)

// Range is the part of a run to draw. A zero To is the end of the run.
type Range struct{ From, To time.Duration }

// Check returns an error if this part of a finished run is too large to draw.
func (part Range) Check(trace *sim.Trace) error {
	limit := &traceLimit{part: part}
	for _, e := range trace.Events {
		if more := limit.count(e); !more {
			break
		}
	}
	return limit.err
}

// Show runs the scenario once with tracing. The run stops after the scenario's duration, without
// checking that waiting clients eventually acquire their locks. A long run may stop after part.
// Show fails as soon as part proves to be too large to draw.
func (f *File) Show(part Range) (*sim.Report, error) {
	c := f.Config(true)
	c.Open = true
	limit := &traceLimit{part: part}
	r := f.run(c, f.shownChoices(), func(world *sim.Simulation) {
		world.Watch(func(e sim.Event) {
			if more := limit.count(e); !more {
				world.Stop()
			}
		})
	})
	return r, limit.err
}

// shownChoices returns the choices of the run that Show makes. Only a script can do without a seed,
// because a workload without random choices never waits or holds a lock.
func (f *File) shownChoices() sim.Choices {
	switch {
	case f.Seed != nil:
		return sim.Seeded(*f.Seed)
	case f.steps == nil:
		return sim.Seeded(defaultSeed)
	}
	return sim.Calm()
}

// traceLimit stops a run whose trace is too large.
type traceLimit struct {
	part          Range
	traced, drawn int
	err           error
}

// count counts an event, and reports whether the run should continue.
func (l *traceLimit) count(e sim.Event) (more bool) {
	l.traced++
	after := l.part.To > 0 && e.At > l.part.To
	if e.At >= l.part.From && !after {
		l.drawn++
	}
	switch {
	case l.err != nil, after && l.traced > maxDrawn:
	case l.drawn > maxDrawn:
		l.err = fmt.Errorf("the run is too large to draw: it has more than %d events from %v to %v; "+
			"select a shorter part with --from and --to, or check the whole run with quorum sim", maxDrawn, l.part.From, e.At.Truncate(time.Millisecond))
	case l.traced > MaxTraced:
		l.err = fmt.Errorf("the run is too large to draw: it has more than %d events before %v; "+
			"select an earlier part with --from and --to, or use fewer clients", MaxTraced, e.At.Truncate(time.Millisecond))
	default:
		return true
	}
	return false
}

// StopLongTrace makes a traced simulation stop once it has more than MaxTraced events.
func StopLongTrace(world *sim.Simulation) {
	if trace := world.Report().Trace; trace != nil {
		world.Watch(func(sim.Event) {
			if len(trace.Events) >= MaxTraced {
				world.Stop()
			}
		})
	}
}
