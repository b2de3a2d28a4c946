package quorumsim

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// Run simulates a job. The same configuration and seed always produce the same run. After
// Duration, the faults and jobs end and held locks are released. Run then checks recovery: each of
// the first 16 clients must acquire and release a lock twice, and every store must vote. A failure
// to recover in time is a violation.
//
// Run returns an error if the configuration or a request of the job is invalid. It propagates
// panics from the job.
func Run(cfg Config, seed uint64) (*Report, error) {
	cfg = cfg.withDefaults()
	if (cfg.Job == nil) == (cfg.Script == "") {
		return nil, fmt.Errorf("quorumsim: exactly one of Job and Script must be set")
	}
	if cfg.Script != "" {
		job, err := parse(cfg)
		if err != nil {
			return nil, fmt.Errorf("quorumsim: script: %w", err)
		}
		cfg.Job = job
	}
	world, err := cfg.simConfig()
	if err != nil {
		return nil, fmt.Errorf("quorumsim: %w", err)
	}
	r := &run{cfg: cfg, report: &Report{Seed: seed}, jobs: make([]*Job, cfg.Clients), fences: map[string]int64{}}
	world.Program = r.start
	r.world = sim.NewWorld(world, sim.Seeded(seed))
	r.world.Watch(r.onEvent)
	defer r.stop()
	defer r.watch()()
	r.finish(r.world.Run())
	if r.err != nil {
		return nil, r.err
	}
	return r.report, nil
}

// run is the state of a run.
type run struct {
	cfg     Config
	world   *sim.Simulation
	report  *Report
	jobs    []*Job // by client
	running *Job
	keys    []string
	fences  map[string]int64 // highest token seen, by resource
	healed  bool             // Duration has elapsed
	err     error            // an invalid request of the job
	busy    atomic.Int64     // one plus the client whose job is running, or 0
	turns   atomic.Int64     // how often a job has yielded
}

// stop unwinds every job that is still waiting.
func (r *run) stop() {
	for _, j := range r.jobs {
		if j != nil {
			j.end()
		}
	}
}

// key returns the number of the key with this name.
func (r *run) key(c *sim.Client, name string) int {
	i := c.Key(name)
	if i == len(r.keys) {
		r.keys = append(r.keys, name)
	}
	return i
}

func (r *run) keyName(i int) string {
	if i < 0 || i >= len(r.keys) {
		return ""
	}
	return r.keys[i]
}

// write handles a write that arrives at a resource.
func (r *run) write(e Event) bool {
	e.What = Takes
	if e.Token < r.fences[e.Resource] && !slices.Contains(r.cfg.NoFence, e.Resource) {
		e.What = Refuses
	}
	r.fences[e.Resource] = max(r.fences[e.Resource], e.Token)
	r.add(e)
	return e.What == Takes
}

// add adds an event to the history and counts it.
func (r *run) add(e Event) {
	e.At = r.world.Now()
	r.report.History = append(r.report.History, e)
	r.traceWrite(e)
	if !r.healed {
		r.report.count(e.What)
	}
}

// events maps the simulator's lease events to history events.
var events = map[sim.EventKind]What{
	sim.Asks: Asks, sim.Fails: Fails, sim.Acquires: Acquires, sim.Renews: Renews, sim.Reckons: Reckons,
	sim.Misses: Misses, sim.Loses: Loses, sim.GivesBack: Releases, sim.IsFree: Settles,
}

// onEvent handles an event of the simulator.
func (r *run) onEvent(s sim.Event) {
	e := Event{Client: s.Client, Key: r.keyName(s.Key), Lease: s.Lease, Token: s.Token, Until: s.Until, Shared: s.Mode == core.Shared}
	switch s.What {
	case sim.FaultOn:
		r.fault(Begins, s.Fault)
	case sim.FaultOff:
		r.fault(Ends, s.Fault)
	case sim.Calms:
		r.report.Messages = r.world.Report().Messages
		r.add(Event{What: Calms, Client: -1})
		r.healed = true
	case sim.Fails:
		e.Text = failure(s.Failure).Error()[len("quorumsim: "):]
	case sim.Loses:
		e.Text = sim.ReasonName(s.Reason)
	}
	if what, ok := events[s.What]; ok {
		e.What = what
		r.add(e)
	}
}

func (r *run) fault(what What, i int) {
	f := r.world.Report().Plan.Faults[i]
	r.add(Event{What: what, Client: -1, Text: f.String()})
	if what != Begins || f.Kind != sim.Kill {
		return
	}
	for c := range r.cfg.Clients {
		if f.Clients == nil || slices.Contains(f.Clients, c) {
			r.add(Event{What: Dies, Client: c})
		}
	}
}

// finish completes the report.
func (r *run) finish(world *sim.Report) {
	r.report.Digest, r.report.Elapsed = world.Hash, world.Elapsed.Round(time.Millisecond)
	r.report.world, r.report.names = world, r.keys
	r.report.Network, _, _ = strings.Cut(world.Plan.String(), "\n")
	for _, f := range world.Plan.Faults {
		r.report.Faults = append(r.report.Faults, f.String())
	}
	for _, v := range world.Violations {
		r.report.Violations = append(r.report.Violations, Violation{Check: v.Checker.String(), At: v.At, Key: r.keyName(v.Key), Text: v.Text})
	}
	for _, v := range Overlap(r.report.History) {
		if concernsWrites(v) {
			r.report.Violations = append(r.report.Violations, v)
		}
	}
}

// concernsWrites reports whether a violation concerns writes, which the simulator does not
// check itself.
func concernsWrites(v Violation) bool { return v.Check == "stale" || v.Check == "forged" }
