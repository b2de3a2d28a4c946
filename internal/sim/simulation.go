package sim

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Simulation is one run: stores, clients, the network between them, and faults.
type Simulation struct {
	cfg        Config
	choices    Choices
	plan       Plan
	noise      Noise
	now        time.Duration // true time
	queue      queue
	eventCount uint32 // numbers the events, to order those of one instant
	hash       uint64

	nodes           []node
	clients         []*Client
	keys            []*keyState
	messages        []message
	free            []int32       // indexes of unused messages
	calls           []core.Call   // scratch buffer for calls being sent; empty between events
	notices         []core.Notice // scratch buffer for notices being handled
	sent            uint64
	leases          int
	blocked         [2][]uint8 // for requests and responses: the number of partitions between a client and a store
	clogged         []time.Duration
	lossy           []uint64
	echo            []time.Duration
	healed          bool // the second phase has begun
	deadline        time.Duration
	probes          int        // clients that still have to acquire their locks in the second phase
	backgroundTasks int        // running recoveries and membership operations
	zone            *core.Rule // the strategy of each nested set
	defaultSet      *Set       // the set of all clients, unless Config.CurrentSet is set

	sameInstant int // events since the time last changed
	report      *Report
	probed      Report // statistics of the second phase, which are not reported
	trace       *Trace
	watch       func(Event)
	named       int  // number of keys that programs have named
	exclusion   bool // check Exclusion and Sharing
	order       bool // check the order of tokens
}

// NewWorld returns a simulation that has not started. It panics if [Config.Check] returns an error.
func NewWorld(cfg Config, choices Choices) *Simulation {
	if err := cfg.Check(); err != nil {
		panic(err)
	}
	cfg = cfg.withDefaults()
	sim := &Simulation{cfg: cfg, choices: choices, plan: cfg.Plan, hash: 0x2545f4914f6cdd1d, deadline: never}
	if cfg.Swarm {
		sim.plan = generatePlan(&cfg, choices)
	}
	if sim.plan.Noise.Double > 0 {
		sim.cfg.Doubles = true
	}
	for _, f := range sim.plan.Faults {
		sim.cfg.Doubles = sim.cfg.Doubles || f.Kind == Lossy || f.Kind == Echo
	}
	sim.plan.Faults = slices.Clip(sim.plan.Faults) // short pauses are added to those of this run alone
	sim.cfg.Plan, sim.noise = sim.plan, sim.plan.Noise
	sim.exclusion, sim.order = !cfg.UnboundedDrift, true
	sim.report = &Report{Runs: 1, Plan: sim.plan, Config: sim.cfg}
	if cfg.Trace {
		sim.trace = &Trace{Config: sim.cfg, Plan: sim.plan}
		sim.report.Trace = sim.trace
	}
	pairs := cfg.Clients * cfg.Stores
	sim.blocked = [2][]uint8{make([]uint8, pairs), make([]uint8, pairs)}
	sim.clogged = make([]time.Duration, pairs)
	sim.lossy = make([]uint64, pairs)
	sim.echo = make([]time.Duration, pairs)
	if cfg.Zones > 0 {
		sim.zone = core.Majority(cfg.Stores / cfg.Zones)
	}
	sim.defaultSet = &Set{Fingerprint: 1, Rule: cfg.Rule}
	sim.nodes = make([]node, cfg.Stores)
	for i := range sim.nodes {
		sim.startNode(i)
	}
	for i := range cfg.Keys {
		sim.keys = append(sim.keys, &keyState{key: "k" + strconv.Itoa(i), ranking: contactOrder(i, cfg.members()), tokens: map[int64]int{}})
	}
	for i := range cfg.Clients {
		sim.clients = append(sim.clients, sim.newClient(i))
	}
	return sim
}

// contactOrder returns the order in which all clients contact the stores for a key. Different keys
// start at different stores.
func contactOrder(key, stores int) []int {
	order := make([]int, stores)
	for i := range order {
		order[i] = (key + i) % stores
	}
	return order
}

// Run runs the simulation to its end.
func (sim *Simulation) Run() *Report {
	for i, f := range sim.plan.Faults {
		sim.push(event{at: f.At, kind: faultBegins, index: int32(i)})
		if f.Kind == RollBack {
			sim.push(event{at: max(f.At-f.Amount, 0), kind: snapshot, index: int32(i)})
		}
		sim.report.Faults[f.Kind]++
	}
	for i := range sim.nodes {
		sim.push(event{at: sweepInterval, kind: sweep, index: int32(i)})
	}
	sim.push(event{at: sim.cfg.Duration, kind: phase})
	for _, c := range sim.clients {
		c.start()
	}
	for !sim.queue.empty() && len(sim.report.Violations) < maxViolations {
		e := sim.queue.pop()
		if e.at > sim.deadline {
			break
		}
		if e.at > sim.now {
			sim.now, sim.sameInstant = e.at, 0
		} else {
			sim.sameInstant++
		}
		if sim.sameInstant > 100_000 {
			sim.violate(Progress, -1, "100,000 events occurred without time advancing")
			break
		}
		sim.report.Events++
		sim.handle(&e)
		if sim.healed && !sim.cfg.Open && sim.recovered() {
			break
		}
	}
	sim.finish()
	sim.report.Hash = sim.hash
	return sim.report
}

// sweepInterval is how often a store deletes idle keys.
const sweepInterval = 10 * time.Second

func (sim *Simulation) handle(e *event) {
	switch e.kind {
	case arrive:
		sim.deliverRequest(e.index)
	case reply:
		sim.deliverResponse(e)
	case wake:
		e.d.onTimer(e)
	case call:
		e.c.runCallback(e)
	case faultBegins:
		sim.beginFault(int(e.index))
	case faultEnds:
		sim.endFault(int(e.index))
	case snapshot:
		sim.takeSnapshots(int(e.index))
	case sweep:
		n := &sim.nodes[e.index]
		if !n.down {
			n.store.Sweep(n.time(sim.now))
		}
		if sim.now+sweepInterval < sim.cfg.Duration {
			sim.push(event{at: sim.now + sweepInterval, kind: sweep, index: e.index})
		}
	case phase:
		sim.healFaults()
	case hook:
		e.fn()
	}
}

// push adds an event. The order of events at one instant is a random choice; fault-free choices
// keep the order in which they were added.
func (sim *Simulation) push(e event) {
	sim.eventCount++
	e.at = max(e.at, sim.now)
	sim.queue.push(&e, sim.choices.Choose(OfTie, 1<<16)<<32|uint64(sim.eventCount))
}

// Now returns the true time since the start, which no client can see.
func (sim *Simulation) Now() time.Duration { return sim.now }

// chance returns true in perMillion of a million cases, and never with fault-free choices.
func (sim *Simulation) chance(topic Topic, perMillion uint64) bool {
	return perMillion > 0 && sim.choices.Choose(topic, million) >= million-perMillion
}

// upTo returns a random duration from zero to d.
func (sim *Simulation) upTo(topic Topic, d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(sim.choices.Choose(topic, uint64(d)))
}

// latency returns a random message delay: mostly short, with a long tail.
func (sim *Simulation) latency() time.Duration {
	n := &sim.noise
	d := n.Base
	if n.Spread > 0 {
		u := sim.choices.Choose(OfNetwork, 1<<20)
		d += time.Duration(uint64(n.Spread) * (u * u >> 20 * u >> 20) >> 20)
	}
	if sim.chance(OfNetwork, n.Late) {
		d += sim.upTo(OfNetwork, n.LateBy)
	}
	return d
}

func (sim *Simulation) pair(client, store int) int { return client*sim.cfg.Stores + store }

// Report returns the counts so far.
func (sim *Simulation) Report() *Report { return sim.report }

func (sim *Simulation) violate(c Checker, key int, format string, args ...any) {
	if sim.cfg.IsRedlock() && !c.appliesToRedlock() {
		return
	}
	v := Violation{Checker: c, At: sim.now, Key: key, Text: fmt.Sprintf(format, args...)}
	sim.report.Violations = append(sim.report.Violations, v)
	sim.emit(Event{What: Breaks, Client: -1, Store: -1, Key: key, Violation: len(sim.report.Violations) - 1})
}

// maxViolations is how many violations end a run.
const maxViolations = 10

// affected calls do for each client that a fault affects.
func (sim *Simulation) affected(f *Fault, do func(client int)) {
	if f.Clients == nil {
		for i := range sim.clients {
			do(i)
		}
		return
	}
	for _, i := range f.Clients {
		do(i)
	}
}

// Watch calls f for every event as it happens, even if tracing is disabled.
func (sim *Simulation) Watch(f func(Event)) { sim.watch = f }

// Stop ends the run at the current moment.
func (sim *Simulation) Stop() { sim.deadline = sim.now }
