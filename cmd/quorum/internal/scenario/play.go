package scenario

import (
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// Config returns the simulator's configuration for this scenario.
func (f *File) Config(trace bool) sim.Config {
	c := f.config
	c.Trace = trace
	return c
}

// Run runs one seed. c is the scenario's configuration, possibly with some faults removed.
func (f *File) Run(seed uint64, c sim.Config) *sim.Report {
	r := f.run(c, sim.Seeded(seed), StopLongTrace)
	r.Seed = seed
	return r
}

// run runs the scenario. limit receives the simulation before it starts.
func (f *File) run(c sim.Config, choices sim.Choices, limit func(*sim.Simulation)) *sim.Report {
	if f.steps != nil {
		c.Program = f.program() // programs are stateful and cannot be reused
	}
	world := sim.NewWorld(c, choices)
	limit(world)
	r := world.Run()
	f.applyNames(r)
	return r
}

// player is a client that executes its steps of the script.
type player struct {
	c     *sim.Client
	began clock.Instant
	steps []step
	held  map[int]*sim.Lease
}

// program returns the clients for one run of the script.
func (f *File) program() func(*sim.Client) {
	began := map[int]clock.Instant{} // the start of the run, on the clock of each client
	return func(c *sim.Client) {
		if _, ok := began[c.ID()]; !ok {
			began[c.ID()] = c.Now()
		}
		p := &player{c: c, began: began[c.ID()], held: map[int]*sim.Lease{}}
		for _, s := range f.steps {
			if s.Client == c.ID() && s.At >= p.elapsed() {
				p.steps = append(p.steps, s)
			}
		}
		p.next()
	}
}

func (p *player) elapsed() time.Duration { return p.c.Now().Sub(p.began) }

// next waits for the next step of the script.
func (p *player) next() {
	if len(p.steps) == 0 || p.c.Stopping() {
		return
	}
	s := p.steps[0]
	p.steps = p.steps[1:]
	p.c.After(s.At-p.elapsed(), func() {
		if !p.c.Stopping() {
			p.do(&s)
		}
	})
}

func (p *player) do(s *step) {
	l := p.held[s.request.Key]
	switch {
	case s.Verb == "acquire":
		p.acquire(s)
		return
	case l == nil:
	case s.Verb == "write":
		l.Write(s.writesAnyway())
	case s.Verb == "extend":
		l.Extend(1, s.TTL)
	case s.Verb == "cancel":
		l.Cancel()
	case s.Verb == "release":
		l.Release()
	}
	p.next()
}

// acquire resumes the script when the acquisition succeeds or fails, or immediately if the next
// step cancels it.
func (p *player) acquire(s *step) {
	continued := len(p.steps) > 0 && p.steps[0].Verb == "cancel"
	p.held[s.request.Key] = p.c.Acquire(s.request, func(_ *sim.Lease, n core.Notice) {
		if !continued && (n.Kind == core.NoticeAcquired || n.Kind == core.NoticeFailed) {
			continued = true
			p.next()
		}
	})
	if continued {
		p.next()
	}
}
