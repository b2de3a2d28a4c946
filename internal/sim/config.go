package sim

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Config describes a simulation. Zero fields use defaults. [Config.Check] validates it.
type Config struct {
	Stores  int        // 1 to 16; default 5
	Zones   int        // the stores form this many nested sets of equal size, each with its own majority; 0 is a flat set
	Rule    *core.Rule // over the zones, or over the stores of a flat set; default is a majority
	Clients int        // default 4
	Keys    int        // number of locks that the clients use; default 2
	Order   core.Order // the order in which stores are contacted

	KeepOrder bool // for Random: keep Order instead of randomizing it

	TTL          time.Duration // default 10 s
	MaxTTL       time.Duration // default 2 TTL
	RenewEvery   time.Duration // default TTL/3; negative is never
	Margin       time.Duration // a lease ends this long before its votes may expire; default none
	CallLimit    time.Duration // default min(TTL/(Stores+1), 1 s)
	ReleaseLimit time.Duration // default 5 s
	BackoffMin   time.Duration // default 10 ms
	BackoffMax   time.Duration // default 1 s
	Watches      bool          // stores notify waiters
	Queues       bool          // stores also keep queues, in which clients wait
	Lingers      bool          // with Queues: the next waiter's request waits in the stores for its turn
	DriftPPM     int64         // how much clocks may differ in rate; default 10,000 (1 %)
	DriftFixed   time.Duration // default 2 ms
	Doubles      bool          // client libraries may send a request twice; set automatically if the plan has such faults

	Duration          time.Duration // length of the first phase; default 20 s
	Plan              Plan          // the faults
	Swarm             bool          // generate the plan from the choices; the noise of Plan is kept if it is set
	OnlyFaults        []FaultKind   // with Swarm: inject only these kinds, at a high rate
	Rates             bool          // each clock runs at a different rate, within the drift allowance
	UnboundedDrift    bool          // the stores' clocks may exceed the allowance; then only the order of tokens is checked
	ReplaceWithUnused bool          // a store that loses its data is replaced by a server that proves it was never used
	Skew              time.Duration // how much the stores' clocks differ at the start

	Work           Work
	Program        func(*Client) // runs in each client's process from its start; nil is Work
	Background     func(*Client) // runs alongside Program, including in the second phase
	BackgroundBusy func() bool   // reports whether a Background function has work left, which delays the end of the run
	CurrentSet     func() *Set   // returns the set that clients should use now; nil if it never changes
	Change         *Change       // lets clients follow the change that CurrentSet reports; may be nil
	// MaxAcquireTime is how long an acquisition may take; 0 is unlimited.
	MaxAcquireTime time.Duration
	// Open skips the second phase, for programs that never release their locks and for
	// scenarios.
	Open bool

	Trace  bool      // record the events
	Bugs   core.Bugs // bugs to inject into the protocol
	Mutant Mutant
}

// Work configures the built-in workload, in which each client repeatedly acquires a lock, holds
// it, writes with its fencing token and releases it. Unitless fields are probabilities in parts
// per million.
type Work struct {
	Think              time.Duration // longest pause between two locks; default 500 ms
	Hold               time.Duration // longest time held; default 3 TTL
	Wait               time.Duration // longest time waited for a lock; default 2 TTL
	Write              time.Duration // average time between two writes; default Hold/4
	Shared             uint64        // share the lock, as readers
	Force              uint64        // take an exclusive lock by force
	Try                uint64        // make a single attempt
	Leak               uint64        // neither renew nor release the lock
	Cancel             uint64        // cancel before Wait has elapsed
	Extend             uint64        // extend explicitly
	Promote            uint64        // upgrade a shared lock
	Demote             uint64        // downgrade an exclusive lock
	Close              uint64        // close the whole Locker, and open another
	MixedTTLs          bool          // use TTLs between TTL/4 and MaxTTL for one lock
	AnyWay             uint64        // contact stores in a random order
	ReleaseImmediately uint64        // release the lock immediately
	IgnoreLoss         uint64        // keep writing after the lease is lost
	// CheckEarly makes a holder check its lease before it prepares each write, instead of at the
	// instant of the write. A pause in between then leads to a late write.
	CheckEarly bool
}

// withDefaults returns the configuration with defaults in place of zero fields.
func (c Config) withDefaults() Config {
	if c.Stores == 0 && c.Rule != nil && c.Zones == 0 {
		c.Stores = c.Rule.N()
	}
	c.Stores = cmp.Or(c.Stores, 5)
	c.Clients = cmp.Or(c.Clients, 4)
	c.Keys = cmp.Or(c.Keys, 2)
	if c.Rule == nil && c.Stores > 0 && c.Stores <= core.MaxMembers {
		c.Rule = core.Majority(c.members())
	}
	c.TTL = cmp.Or(c.TTL, 10*time.Second)
	c.MaxTTL = cmp.Or(c.MaxTTL, 2*c.TTL)
	c.RenewEvery = cmp.Or(c.RenewEvery, core.DefaultRenewEvery(c.TTL))
	c.CallLimit = cmp.Or(c.CallLimit, core.DefaultCallLimit(c.TTL, c.members()))
	c.ReleaseLimit = cmp.Or(c.ReleaseLimit, core.DefaultReleaseLimit)
	c.BackoffMin = cmp.Or(c.BackoffMin, core.DefaultBackoffMin)
	c.BackoffMax = cmp.Or(c.BackoffMax, core.DefaultBackoffMax)
	c.DriftFixed = cmp.Or(c.DriftFixed, core.DefaultDriftFixed("linux")) // a seed gives the same run on every system
	c.DriftPPM = cmp.Or(c.DriftPPM, core.DefaultDriftRate*million)
	c.Duration = cmp.Or(c.Duration, 20*time.Second)
	c.Work.Think = cmp.Or(c.Work.Think, 500*time.Millisecond)
	c.Work.Hold = cmp.Or(c.Work.Hold, 3*c.TTL)
	c.Work.Wait = cmp.Or(c.Work.Wait, 2*c.TTL)
	c.Work.Write = cmp.Or(c.Work.Write, max(c.Work.Hold/4, time.Millisecond))
	return c
}

// members returns the number of top-level members: zones, or the stores of a flat set.
func (c *Config) members() int {
	if c.Zones > 0 {
		return c.Zones
	}
	return c.Stores
}

// canRecover reports whether the stores in out could all end their quarantine, because the
// other members of their sets include a quorum.
func (c *Config) canRecover(out core.Mask) bool {
	if c.Zones == 0 {
		return c.Rule.Met(core.Full(c.Stores) &^ out)
	}
	n := c.Stores / c.Zones
	for z := range c.Zones {
		if !core.Majority(n).Met(core.Full(n) &^ (out >> (z * n))) {
			return false
		}
	}
	return true
}

// maxClients limits the numbers of clients and keys. Simulating a thousand clients on one key
// already takes minutes.
const maxClients = 1000

// Check returns an error if the configuration is invalid.
func (c Config) Check() error {
	f := c.withDefaults()
	switch {
	case f.Stores < 1 || f.Stores > core.MaxMembers:
		return fmt.Errorf("%d stores: must be between 1 and %d", f.Stores, core.MaxMembers)
	case f.Zones < 0 || (f.Zones > 0 && f.Stores%f.Zones != 0):
		return fmt.Errorf("%d stores cannot be divided into %d equal zones", f.Stores, f.Zones)
	case f.Rule.N() != f.members():
		return fmt.Errorf("the strategy covers %d members, but the set has %d", f.Rule.N(), f.members())
	case f.Clients < 1 || f.Keys < 1:
		return fmt.Errorf("%d clients and %d keys: at least one of each is required", f.Clients, f.Keys)
	case f.Clients > maxClients || f.Keys > maxClients:
		return fmt.Errorf("%d clients and %d keys: at most %d of each are supported", f.Clients, f.Keys, maxClients)
	case f.TTL < 100*time.Millisecond || f.MaxTTL < f.TTL || f.MaxTTL > time.Hour:
		return fmt.Errorf("TTL %v and MaxTTL %v: must satisfy 100 ms <= TTL <= MaxTTL <= 1 h", f.TTL, f.MaxTTL)
	case f.Queues && (!f.Watches || f.Zones > 0):
		return fmt.Errorf("queues require watches and are not supported with nested sets")
	case f.RenewEvery > f.TTL/2:
		return fmt.Errorf("renewal interval %v must be at most half of the TTL, %v, to leave time for a retry", f.RenewEvery, f.TTL)
	case f.Duration < 0 || f.Duration > 24*time.Hour:
		return fmt.Errorf("duration %v must be between 0s and 24h", f.Duration)
	case f.DriftPPM < 0 || f.DriftPPM >= million:
		return fmt.Errorf("drift of %d ppm must be between 0 and 999,999", f.DriftPPM)
	}
	if a, b, split := f.Rule.Split(); split && !f.Mutant.Has(DisjointQuorums) {
		return fmt.Errorf("the strategy allows disjoint quorums %s and %s", letters(a), letters(b))
	}
	for _, fault := range f.Plan.Faults {
		if err := f.checkFault(fault); err != nil {
			return err
		}
	}
	return nil
}

func (c *Config) checkFault(f Fault) error {
	if f.Kind >= faultKinds {
		return fmt.Errorf("unknown fault kind %d", f.Kind)
	}
	if f.At < 0 || f.For < 0 {
		return fmt.Errorf("%v: the start time and duration must not be negative", f)
	}
	if f.Stores&^core.Full(c.Stores) != 0 {
		return fmt.Errorf("%v: there are only %d stores", f, c.Stores)
	}
	if !f.Kind.AffectsClients() && f.Stores == 0 {
		return fmt.Errorf("%v: at least one store is required", f)
	}
	if f.Rate <= -million || f.Rate > 100*million {
		return fmt.Errorf("%v: the rate is out of range", f)
	}
	for _, i := range f.Clients {
		if i < 0 || i >= c.Clients {
			return fmt.Errorf("%v: there are only %d clients", f, c.Clients)
		}
	}
	return nil
}
