package sim

import (
	"slices"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// recovery ends the quarantine of a store, as a Locker does.
type recovery struct {
	driver
	m     *core.Recovery
	store int
}

// startStoreRecovery starts a recovery of a store, unless one is in progress.
func (c *Client) startStoreRecovery(store int) {
	if c.closing || c.recoveries[store] != nil || c.sim.cfg.IsRedlock() {
		return
	}
	sim := c.sim
	base, member := sim.zoneStart(store), store
	if c.set.Members != nil {
		member = slices.Index(c.set.Members, store)
		if member < 0 {
			return
		}
	}
	cfg := core.RecoveryConfig{
		Rule: c.set.Rule, Store: member - base, CallLimit: min(sim.cfg.TTL/2, sim.cfg.CallLimit*2), Bugs: sim.cfg.Bugs,
		Request: core.Request{MaxTTL: sim.maxTTL(c.set), Set: c.set.Fingerprint},
		Unused:  c.set.Members == nil && sim.zone == nil,
	}
	if sim.zone != nil {
		cfg.Rule = sim.zone
	}
	r := &recovery{m: core.NewRecovery(cfg), store: store}
	r.driver = driver{c: c, m: r.m, recovery: r, base: base, members: c.set.Members, timer: never}
	c.recoveries[store] = r
	sim.backgroundTasks++
	r.m.Start(c.Now())
	r.settle()
}

// endRecoveries ends all recoveries of the client. Other clients can take over.
func (c *Client) endRecoveries() {
	for i, r := range c.recoveries {
		if r != nil {
			r.dead = true
			c.sim.backgroundTasks--
			c.recoveries[i] = nil
		}
	}
}

func (r *recovery) settled() {
	if r.m.Stage() != core.RecoveryDone || r.dead {
		return
	}
	r.dead = true
	r.c.recoveries[r.store] = nil
	r.c.sim.backgroundTasks--
	if r.m.Quarantined() {
		r.c.sim.report.Refills++
		if r.m.WithoutQuorum() {
			r.c.sim.report.Alone++
			r.c.sim.relaxOrderCheck()
		}
		r.c.sim.emit(Event{What: Refills, Client: r.c.id, Store: r.store})
	}
}

// relaxOrderCheck stops checking the order of tokens, after a store was raised without a
// quorum of others, if faults have changed the stores' clocks: the order then depends on
// them.
func (sim *Simulation) relaxOrderCheck() {
	for _, f := range sim.plan.Faults {
		if f.Kind.disturbsStoreClock() {
			sim.order = false
		}
	}
}

// sweep checks every store, at most once per MaxTTL/2. A store that acquisitions never contact
// would otherwise stay quarantined.
func (c *Client) sweep() {
	now := c.Now()
	if c.lastSweep != 0 && now.Sub(c.lastSweep) < c.sim.cfg.MaxTTL/2 {
		return
	}
	c.lastSweep = max(now, 1)
	for i := range c.sim.nodes {
		c.startStoreRecovery(i)
	}
}
