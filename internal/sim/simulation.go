package sim

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/quorumlock/quorum/internal/core"
)

// World is one run: stores, clients, the network between them, and faults.
type World struct {
	cfg        Config
	choices    Choices
	plan       Plan
	noise      Noise
	now        time.Duration // true time
	queue      queue
	eventCount uint32 // numbers the events, to order those of one instant
	hash       uint64

	nodes      []node
	clients    []*Client
	keys       []*keyState
	messages   []message
	free       []int32       // indexes of unused messages
	calls      []core.Call   // scratch buffer for calls being sent; empty between events
	notices    []core.Notice // scratch buffer for notices being handled
	sent       uint64
	leases     int
	blocked    [2][]uint8 // for requests and responses: the number of partitions between a client and a store
	clogged    []time.Duration
	lossy      []uint64
	echo       []time.Duration
	healed     bool // the second phase has begun
	deadline   time.Duration
	probes     int // clients that still have to acquire their locks in the second phase
	refilling  int
	zone       *core.Rule // the strategy of each nested set
	defaultSet *Set       // the set of all clients, unless Config.Latest is set

	sameInstant int // events since the time last changed
	report      *Report
	probed      Report // statistics of the second phase, which are not reported
	trace       *Trace
	watch       func(Event)
	named       int  // number of keys that programs have named
	exclusion   bool // check Exclusion and Sharing
	order       bool // check the order of tokens
}

// Run runs a simulation to its end. It panics if [Config.Check] returns an error.
func Run(cfg Config, choices Choices) *Report {
	w := NewWorld(cfg, choices)
	w.run()
	return w.report
}

// RunSeed runs the simulation that a seed generates. It keeps the nonzero fields of base.
func RunSeed(seed uint64, base Config) *Report {
	r := Run(Random(base, Seeded(seed)), Seeded(seed))
	r.Seed = seed
	return r
}

// NewWorld returns a simulation that has not started.
func NewWorld(cfg Config, choices Choices) *World {
	if err := cfg.Check(); err != nil {
		panic(err)
	}
	cfg = cfg.withDefaults()
	w := &World{cfg: cfg, choices: choices, plan: cfg.Plan, hash: 0x2545f4914f6cdd1d, deadline: never}
	if cfg.Swarm {
		w.plan = generatePlan(&cfg, choices)
	}
	if w.plan.Noise.Double > 0 {
		w.cfg.Doubles = true
	}
	for _, f := range w.plan.Faults {
		w.cfg.Doubles = w.cfg.Doubles || f.Kind == Lossy || f.Kind == Echo
	}
	w.plan.Faults = slices.Clip(w.plan.Faults) // short pauses are added to those of this run alone
	w.cfg.Plan, w.noise = w.plan, w.plan.Noise
	w.exclusion, w.order = !cfg.Unsteady, true
	w.report = &Report{Runs: 1, Plan: w.plan, Config: w.cfg}
	if cfg.Trace {
		w.trace = &Trace{Config: w.cfg, Plan: w.plan}
		w.report.Trace = w.trace
	}
	pairs := cfg.Clients * cfg.Stores
	w.blocked = [2][]uint8{make([]uint8, pairs), make([]uint8, pairs)}
	w.clogged = make([]time.Duration, pairs)
	w.lossy = make([]uint64, pairs)
	w.echo = make([]time.Duration, pairs)
	if cfg.Zones > 0 {
		w.zone = core.Majority(cfg.Stores / cfg.Zones)
	}
	w.defaultSet = &Set{Print: 1, Rule: cfg.Rule}
	w.nodes = make([]node, cfg.Stores)
	for i := range w.nodes {
		w.startNode(i)
	}
	for i := range cfg.Keys {
		w.keys = append(w.keys, &keyState{name: "k" + strconv.Itoa(i), ranking: contactOrder(i, cfg.members()), tokens: map[int64]int{}})
	}
	for i := range cfg.Clients {
		w.clients = append(w.clients, w.newClient(i))
	}
	return w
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

// run runs the simulation to its end.
func (w *World) run() {
	for i, f := range w.plan.Faults {
		w.push(event{at: f.At, kind: faultBegins, index: int32(i)})
		if f.Kind == RollBack {
			w.push(event{at: max(f.At-f.Amount, 0), kind: snapshot, index: int32(i)})
		}
		w.report.Faults[f.Kind]++
	}
	for i := range w.nodes {
		w.push(event{at: sweepInterval, kind: sweep, index: int32(i)})
	}
	w.push(event{at: w.cfg.Duration, kind: phase})
	for _, c := range w.clients {
		c.start()
	}
	for !w.queue.empty() && len(w.report.Violations) < maxViolations {
		e := w.queue.pop()
		if e.at > w.deadline {
			break
		}
		if e.at > w.now {
			w.now, w.sameInstant = e.at, 0
		} else if w.sameInstant++; w.sameInstant > 100_000 {
			w.violate(Progress, -1, "100,000 events occurred without time advancing")
			break
		}
		w.report.Events++
		w.handle(&e)
		if w.healed && !w.cfg.Open && w.recovered() {
			break
		}
	}
	w.finish()
}

// sweepInterval is how often a store deletes idle keys.
const sweepInterval = 10 * time.Second

func (w *World) handle(e *event) {
	switch e.kind {
	case arrive:
		w.deliverRequest(e.index)
	case reply:
		w.deliverResponse(e)
	case wake:
		e.d.onTimer(e)
	case call:
		e.c.runCallback(e)
	case faultBegins:
		w.beginFault(int(e.index))
	case faultEnds:
		w.endFault(int(e.index))
	case snapshot:
		w.takeSnapshots(int(e.index))
	case sweep:
		n := &w.nodes[e.index]
		if !n.down {
			n.store.Sweep(n.time(w.now))
		}
		if w.now+sweepInterval < w.cfg.Duration {
			w.push(event{at: w.now + sweepInterval, kind: sweep, index: e.index})
		}
	case phase:
		w.healFaults()
	case hook:
		e.fn()
	}
}

// push adds an event. The order of events at one instant is a random choice; fault-free choices
// keep the order in which they were added.
func (w *World) push(e event) {
	w.eventCount++
	e.at = max(e.at, w.now)
	w.queue.push(&e, w.choices.Choose(OfTie, 1<<16)<<32|uint64(w.eventCount))
}

// Now returns the true time since the start, which no client can see.
func (w *World) Now() time.Duration { return w.now }

// chance returns true in perMillion of a million cases, and never with fault-free choices.
func (w *World) chance(topic Topic, perMillion uint64) bool {
	return perMillion > 0 && w.choices.Choose(topic, million) >= million-perMillion
}

// upTo returns a random duration from zero to d.
func (w *World) upTo(topic Topic, d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(w.choices.Choose(topic, uint64(d)))
}

// latency returns a random message delay: mostly short, with a long tail.
func (w *World) latency() time.Duration {
	n := &w.noise
	d := n.Base
	if n.Spread > 0 {
		u := w.choices.Choose(OfNetwork, 1<<20)
		d += time.Duration(uint64(n.Spread) * (u * u >> 20 * u >> 20) >> 20)
	}
	if w.chance(OfNetwork, n.Late) {
		d += w.upTo(OfNetwork, n.LateBy)
	}
	return d
}

func (w *World) pair(client, store int) int { return client*w.cfg.Stores + store }

// Client returns a client by number.
func (w *World) Client(i int) *Client { return w.clients[i] }

// Report returns the counts so far.
func (w *World) Report() *Report { return w.report }

func (w *World) violate(c Checker, key int, format string, args ...any) {
	v := Violation{Checker: c, At: w.now, Key: key, Text: fmt.Sprintf(format, args...)}
	w.report.Violations = append(w.report.Violations, v)
	w.emit(Event{What: Breaks, Client: -1, Store: -1, Key: key, Violation: len(w.report.Violations) - 1})
}

// maxViolations is how many violations end a run.
const maxViolations = 10

// affected calls do for each client that a fault affects.
func (w *World) affected(f *Fault, do func(client int)) {
	if f.Clients == nil {
		for i := range w.clients {
			do(i)
		}
		return
	}
	for _, i := range f.Clients {
		do(i)
	}
}

// Run runs the simulation to its end.
func (w *World) Run() *Report {
	w.run()
	return w.report
}

// Watch calls f for every event as it happens, even if tracing is disabled.
func (w *World) Watch(f func(Event)) { w.watch = f }

// Stop ends the run at the current moment.
func (w *World) Stop() { w.deadline = w.now }
