package sim

import (
	"slices"

	"github.com/quorumlock/quorum/internal/core"
)

// refill ends the quarantine of a store, as a Locker does.
type refill struct {
	driver
	m     *core.Refill
	store int
}

// refill starts a refill of a store, unless one is in progress.
func (c *Client) refill(store int) {
	if c.closing || c.refills[store] != nil {
		return
	}
	w := c.w
	base, member := w.zoneStart(store), store
	if c.set.Members != nil {
		if member = slices.Index(c.set.Members, store); member < 0 {
			return
		}
	}
	cfg := core.RefillConfig{
		Rule: c.set.Rule, Store: member - base, CallLimit: min(w.cfg.TTL/2, w.cfg.CallLimit*2), Bugs: w.cfg.Bugs,
		Request: core.Request{MaxTTL: w.maxTTL(c.set), Set: c.set.Print},
		Unused:  c.set.Members == nil && w.zone == nil,
	}
	if w.zone != nil {
		cfg.Rule = w.zone
	}
	r := &refill{m: core.NewRefill(cfg), store: store}
	r.driver = driver{c: c, m: r.m, refill: r, base: base, members: c.set.Members, timer: never}
	c.refills[store] = r
	w.refilling++
	r.m.Start(c.Now())
	r.settle()
}

// endRefills ends all refills of the client. Other clients can take over.
func (c *Client) endRefills() {
	for i, r := range c.refills {
		if r != nil {
			r.dead = true
			c.w.refilling--
			c.refills[i] = nil
		}
	}
}

func (r *refill) settled() {
	if r.m.Stage() != core.RefillDone || r.dead {
		return
	}
	r.dead = true
	r.c.refills[r.store] = nil
	r.c.w.refilling--
	if r.m.Quarantined() {
		r.c.w.report.Refills++
		if r.m.Alone() {
			r.c.w.report.Alone++
			r.c.w.relaxOrderCheck()
		}
		r.c.w.emit(Event{What: Refills, Client: r.c.id, Store: r.store})
	}
}

// relaxOrderCheck stops checking the order of tokens, after a store was raised without a
// quorum of others, if faults have changed the stores' clocks: the order then depends on
// them.
func (w *World) relaxOrderCheck() {
	for _, f := range w.plan.Faults {
		if f.Kind.disturbsStoreClock() {
			w.order = false
		}
	}
}

// sweep checks every store, at most once per MaxTTL/2. A store that acquisitions never contact
// would otherwise stay quarantined.
func (c *Client) sweep() {
	now := c.Now()
	if c.lastSweep != 0 && now.Sub(c.lastSweep) < c.w.cfg.MaxTTL/2 {
		return
	}
	c.lastSweep = max(now, 1)
	for i := range c.w.nodes {
		c.refill(i)
	}
}
