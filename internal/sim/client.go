package sim

import (
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Client is a process with a Locker. Its program runs as callbacks, one at a time. A
// callback may use the client, its leases and [Client.Choose], and must not keep state
// elsewhere.
type Client struct {
	sim         *Simulation
	id          int
	clock       machineClock
	rate        int64 // clock rate while the machine is awake
	sleeps      int   // number of active faults that suspend the machine
	pausedUntil time.Duration
	incarnation uint32
	down        bool
	closing     bool
	closed      bool // closing has finished, and everything is released
	onClose     func()
	leases      []*Lease // leases that may still send requests
	recoveries  []*recovery
	servers     serverIdentities
	set         *Set
	follower    *follower // nil unless the client follows a membership change
	operations  []*operation
	watchers    []*watcher
	health      []core.Health // latency statistics of the set's members, then of each zone's
	lastSweep   clock.Instant
	stopping    bool // the second phase: start nothing new

	writesHeldUntil time.Duration // until then, the network holds writes to the resource
}

func (sim *Simulation) newClient(i int) *Client {
	c := &Client{sim: sim, id: i, clock: machineClock{rate: million}, recoveries: make([]*recovery, sim.cfg.Stores), servers: newIdentities(sim.cfg.Stores), health: make([]core.Health, 1+sim.cfg.Zones)}
	// The clocks of clients start at different times, which must not matter.
	c.clock.reading = int64(time.Second) + int64(sim.upTo(OfClock, time.Hour))
	if sim.cfg.Rates {
		c.clock.rate = sim.rate()
	}
	c.rate = int64(c.clock.rate)
	c.set = sim.set()
	return c
}

// ID returns the client's number, from 0.
func (c *Client) ID() int { return c.id }

// Now returns the client's own time.
func (c *Client) Now() clock.Instant { return c.clock.instant(c.sim.now) }

// Choose returns a random number for the client's program; 0 is the fault-free choice.
func (c *Client) Choose(n uint64) uint64 { return c.sim.choices.Choose(OfWork, n) }

// Stopping reports whether the second phase has begun: a program should release what it
// holds and start nothing new.
func (c *Client) Stopping() bool { return c.stopping }

// After calls f when d has passed on the client's clock. f is delayed while the process
// is paused, and is not called if the process has died.
func (c *Client) After(d time.Duration, f func()) {
	at := c.sim.now
	if d > 0 {
		at = c.clock.due(c.Now().Add(d))
	}
	if at == never { // the machine is suspended; check again when it resumes
		at = max(c.pausedUntil, c.sim.now+time.Millisecond)
		again := f
		f = func() { c.After(d, again) }
	}
	c.sim.push(event{at: at, kind: call, c: c, incarnation: c.incarnation, fn: f})
}

func (c *Client) runCallback(e *event) {
	switch {
	case c.incarnation != e.incarnation:
	case c.pausedUntil > c.sim.now:
		later := *e
		later.at = c.pausedUntil
		c.sim.push(later)
	default:
		if c.sim.chance(OfPause, c.sim.noise.Pauses) {
			c.pause(c.sim.upTo(OfPause, c.sim.cfg.TTL+c.sim.cfg.TTL/2))
		}
		e.fn()
	}
}

// pause suspends the process after its current action. It adds the pause to the run's plan as a
// fault that starts slightly later, so that replaying the plan has the same effect.
func (c *Client) pause(d time.Duration) {
	sim := c.sim
	f := Fault{Kind: Pause, At: sim.now + 1, For: d, Clients: []int{c.id}}
	sim.plan.Faults = append(sim.plan.Faults, f)
	sim.report.Plan = sim.plan
	if sim.trace != nil {
		sim.trace.Plan = sim.plan
	}
	sim.report.Faults[Pause]++
	sim.beginFault(len(sim.plan.Faults) - 1)
}

// start starts the process.
func (c *Client) start() {
	c.closing, c.closed = false, false
	c.use(c.sim.set())
	c.startFollowing()
	if c.sim.cfg.Background != nil {
		c.sim.cfg.Background(c)
	}
	if c.stopping {
		c.probe()
		return
	}
	if c.sim.cfg.Program != nil {
		c.sim.cfg.Program(c)
	} else {
		c.workload()
	}
}

// kill terminates the process and discards its state.
func (c *Client) kill() {
	for _, l := range c.leases {
		l.dead = true
		l.stopHolding()
	}
	c.endRecoveries()
	for _, e := range c.operations {
		e.end()
	}
	c.operations = nil
	if c.closing && !c.closed {
		c.onClose = nil
	}
	for _, e := range c.watchers {
		e.close()
	}
	c.watchers = nil
	c.leases = nil
	c.servers = newIdentities(len(c.recoveries))
	c.health = make([]core.Health, len(c.health))
	c.incarnation++
	c.down = true
}

// updateClock applies the current faults to the client's clock.
func (c *Client) updateClock() {
	parts := uint64(max(c.rate, 0))
	if c.sleeps > 0 {
		parts = 0
	}
	c.clock.adjust(c.sim.now, 0, parts)
	for _, l := range c.leases {
		l.timer = never
		l.arm()
		if l.holding {
			l.until = c.clock.due(l.m.Until())
			c.sim.emit(Event{What: Reckons, Client: c.id, Store: -1, Lease: l.serial, Key: l.key, Token: l.token, Until: l.until})
		}
	}
	for _, r := range c.recoveries {
		if r != nil {
			r.timer = never
			r.arm()
		}
	}
	for _, e := range c.operations {
		if !e.dead {
			e.timer = never
			e.arm()
		}
	}
}

// Close closes the client's Locker. Pending acquisitions fail and held locks are released. If done
// is not nil, it is called when all operations have finished.
func (c *Client) Close(done func()) {
	c.sim.emit(Event{What: Closes, Client: c.id, Store: -1})
	c.closing, c.onClose = true, done
	for _, l := range append([]*Lease(nil), c.leases...) {
		now := c.Now()
		l.m.Cancel(now, core.EndClosed)
		l.m.Close(now)
		l.settle()
	}
	c.finishCloseIfIdle()
}

func (c *Client) finishCloseIfIdle() {
	if !c.closing || c.closed || len(c.leases) > 0 {
		return
	}
	c.closed = true
	if !c.sim.cfg.Mutant.Has(RecoveriesOutliveClose) {
		c.endRecoveries()
	}
	if c.onClose != nil {
		c.After(0, c.onClose)
	}
}

// Open opens another Locker after [Client.Close] has finished.
func (c *Client) Open() { c.closing, c.closed = false, false }

// Key returns the number of the key with this name. The first name is key 0, which every
// simulation has.
func (c *Client) Key(text string) int {
	sim := c.sim
	for i := range sim.named {
		if sim.keys[i].key == text {
			return i
		}
	}
	i := sim.named
	sim.named++
	if i == len(sim.keys) {
		sim.keys = append(sim.keys, &keyState{ranking: contactOrder(i, sim.cfg.Stores), tokens: map[int64]int{}})
		sim.cfg.Keys++
	}
	sim.keys[i].key = text
	return i
}

// Send sends a message from the program to a resource other than a store. It calls arrives on
// delivery, even if the process has died since. It calls answered when the response returns, with
// the semantics of [Client.After].
func (c *Client) Send(arrives, responded func()) {
	sim, incarnation := c.sim, c.incarnation
	sim.push(event{at: sim.now + sim.latency(), kind: hook, fn: func() {
		arrives()
		sim.push(event{at: sim.now + sim.latency(), kind: call, c: c, incarnation: incarnation, fn: responded})
	}})
}
