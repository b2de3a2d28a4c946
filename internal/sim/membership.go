package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Set is a client's configuration of stores and strategy. The default is all stores with the
// simulation's rule.
type Set struct {
	Fingerprint uint64     // fingerprint
	Members     []int      // global store indexes; nil means all
	Rule        *core.Rule // over the members

	MaxTTL   time.Duration // 0 is Config.MaxTTL, which must not be shorter
	TTLLimit time.Duration // the longest TTL that clients use; 0 is MaxTTL
}

func (sim *Simulation) maxTTL(s *Set) time.Duration { return cmp.Or(s.MaxTTL, sim.cfg.MaxTTL) }

func (sim *Simulation) ttlLimit(s *Set) time.Duration { return cmp.Or(s.TTLLimit, sim.maxTTL(s)) }

// set returns the set for a client that starts, or whose current set was rejected by a
// store.
func (sim *Simulation) set() *Set {
	if sim.cfg.CurrentSet != nil {
		return sim.cfg.CurrentSet()
	}
	return sim.defaultSet
}

// use switches the client to s for all new operations. It discards the client's per-store state,
// which is indexed by position in the set.
func (c *Client) use(s *Set) {
	if c.set == s {
		return
	}
	c.set = s
	c.health = make([]core.Health, 1+c.sim.cfg.Zones)
	c.lastSweep = 0
	c.endRecoveries()
}

// configuredFor reports whether a store is currently in use.
func (sim *Simulation) configuredFor(store int) bool {
	s := sim.set()
	return s.Members == nil || slices.Contains(s.Members, store)
}

// globalStore returns the global index of the machine's store i.
func (d *driver) globalStore(i int) int {
	if d.members != nil {
		return d.members[i]
	}
	return d.base + i
}

// operation is a machine other than a lease that a client drives, such as a change of sets.
type operation struct {
	driver
	done func() bool
}

// Operate drives a started state machine that uses global store indexes, until done returns true
// or the process dies.
func (c *Client) Operate(m machine, done func() bool) {
	c.operations = slices.DeleteFunc(c.operations, func(e *operation) bool { return e.dead })
	e := &operation{done: done}
	e.driver = driver{c: c, m: m, operation: e, timer: never}
	c.operations = append(c.operations, e)
	c.sim.backgroundTasks++
	e.settle()
}

func (e *operation) settled() {
	if !e.dead && e.done() {
		e.end()
	}
}

func (e *operation) end() {
	if !e.dead {
		e.dead = true
		e.c.sim.backgroundTasks--
	}
}
