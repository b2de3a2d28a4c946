package quorumsim

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// Order controls how many stores are contacted concurrently.
type Order uint8

// The request orders.
const (
	QuorumAtOnce  Order = iota // as many as a quorum needs, then the others if the first store grants its vote
	FirstThenRest              // sequentially until one grants its vote, then the rest concurrently
	AllAtOnce
	InOrder // one after another
)

// orders maps each Order to its protocol equivalent.
var orders = [...]core.Order{core.QuorumAtOnce, core.FirstThenRest, core.AllAtOnce, core.InOrder}

// Config describes a run. Zero fields have defaults, mostly those of package quorum.
type Config struct {
	// Set either Job, the function that each client runs, or Script, its textual equivalent. See
	// [Job] and the package documentation.
	Job    func(*Job)
	Script string

	Clients  int           // default 3
	Duration time.Duration // length of the run; default 1 min, at most a day

	Stores int // 1 to 16; default 5
	// Strategy reports whether a set of votes is a quorum; bit i represents store i. It must be
	// monotonic, and any two quorums must intersect, or Run returns an error. The default is
	// [Majority]. To use a strategy s from package quorum, write:
	//
	//	func(v uint32, n int) bool { return s.Met(quorum.Votes(v), n) }
	Strategy func(votes uint32, stores int) bool
	Order    Order // default QuorumAtOnce

	TTL        time.Duration // default 15 s
	MaxTTL     time.Duration // default 1 min, or TTL if that is longer; a store that may have lost data does not vote for that long
	RenewEvery time.Duration // default TTL/3, at most TTL/2
	DriftPPM   int64         // how much clocks may differ in rate, in ppm; default 10,000

	Latency time.Duration // one-way message delay; default 1 ms
	Jitter  time.Duration // the maximum additional delay; most messages get far less
	Skew    time.Duration // the maximum initial offset between the stores' clocks

	// NoFence names resources that do not check tokens. All others reject a write whose
	// token is lower than the highest that they have seen.
	NoFence []string

	Faults []Fault
	// Swarm generates random faults and clock rates from the seed. It also randomizes the network
	// unless Latency or Jitter is set. It injects only faults that the lock is designed to
	// tolerate.
	Swarm bool

	// Trace records every message, which [Report.Page] draws. It increases memory use.
	Trace bool

	plan   *sim.Plan // replaces Faults and Swarm, for Shrink
	bugs   core.Bugs // injected bugs, for tests of the checkers
	mutant sim.Mutant
}

// Majority is the strategy that requires a strict majority of the stores.
func Majority(votes uint32, stores int) bool { return bits.OnesCount32(votes) > stores/2 }

// Unanimous is the strategy that needs the votes of all stores.
func Unanimous(votes uint32, stores int) bool { return bits.OnesCount32(votes) == stores }

// withDefaults returns the configuration with defaults in place of zero fields.
func (c Config) withDefaults() Config {
	c.Clients = cmp.Or(c.Clients, 3)
	c.Stores = cmp.Or(c.Stores, 5)
	if c.Strategy == nil {
		c.Strategy = Majority
	}
	c.Duration = cmp.Or(c.Duration, time.Minute)
	c.TTL = cmp.Or(c.TTL, core.DefaultTTL)
	c.MaxTTL = cmp.Or(c.MaxTTL, max(core.DefaultMaxTTL, c.TTL))
	c.RenewEvery = cmp.Or(c.RenewEvery, core.DefaultRenewEvery(c.TTL))
	if !c.Swarm {
		c.Latency = cmp.Or(c.Latency, time.Millisecond)
	}
	return c
}

// simConfig validates the configuration and converts it for package sim.
func (c Config) simConfig() (sim.Config, error) {
	if c.Order > InOrder {
		return sim.Config{}, fmt.Errorf("order %d is not one of QuorumAtOnce, FirstThenRest, AllAtOnce, InOrder", c.Order)
	}
	out := sim.Config{
		Stores: c.Stores, Clients: c.Clients, Keys: 1, Order: orders[c.Order],
		TTL: c.TTL, MaxTTL: c.MaxTTL, RenewEvery: c.RenewEvery, DriftPPM: c.DriftPPM, Duration: c.Duration,
		Swarm: c.Swarm, Rates: c.Swarm, Skew: c.Skew, Bugs: c.bugs, Mutant: c.mutant,
		Plan: sim.Plan{Noise: sim.Noise{Base: c.Latency, Spread: c.Jitter}},
	}
	switch {
	case c.Stores < 1 || c.Stores > core.MaxMembers:
		return out, fmt.Errorf("%d stores: must be between 1 and %d", c.Stores, core.MaxMembers)
	case min(c.RenewEvery, c.Latency, c.Jitter, c.Skew, c.Duration) < 0:
		return out, errors.New("durations must not be negative; use Ask.NoRenew to disable renewal")
	case c.Swarm && len(c.Faults) > 0:
		return out, errors.New("cannot combine Faults with Swarm, which generates random faults")
	}
	rule, err := tabulate(c.Strategy, c.Stores)
	if err != nil {
		return out, err
	}
	out.Rule = rule
	for _, f := range c.Faults {
		fault, err := f.simFault(c.Stores, c.Duration)
		if err != nil {
			return out, err
		}
		out.Plan.Faults = append(out.Plan.Faults, fault)
	}
	out.Trace = c.Trace
	if c.plan != nil {
		out.Swarm, out.Plan = false, *c.plan
	}
	return out, out.Check()
}

// tabulate converts a strategy to a table and checks that it is monotonic. [sim.Config.Check]
// checks that quorums intersect.
func tabulate(met func(uint32, int) bool, stores int) (*core.Rule, error) {
	rule := core.Tabulate(stores, func(s core.Mask) bool { return met(uint32(s), stores) })
	if small, large, bad := rule.NonMonotonic(); bad {
		return nil, fmt.Errorf("the strategy is not monotonic: it accepts the votes %b but not their superset %b", small, large)
	}
	if !rule.Met(core.Full(stores)) {
		return nil, fmt.Errorf("the strategy is not met even by all %d stores", stores)
	}
	return rule, nil
}
