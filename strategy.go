package quorum

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorumlock/quorum/internal/engine/topology"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// MaxMembers is the maximum number of direct members of a [CombinedStore], 16. It bounds the size
// of the quorum lookup table. Use nesting for larger sets.
const MaxMembers = core.MaxMembers

// Strategy defines which stores form a quorum. It must satisfy two rules:
//
//   - adding a vote to a quorum yields a quorum
//   - any two quorums have a store in common
//
// [Combine] evaluates the strategy for every possible set of votes, caches the results, and
// rejects a strategy that violates a rule. Met is never called during an acquisition, so it cannot
// panic, block or give inconsistent results there.
//
// If a strategy depends on the positions of the stores, all clients must list them in the same order, or the stores reject
// them with [ErrMismatch].
type Strategy interface {
	// String describes the rule and its parameters. It is part of the set's fingerprint, so
	// different rules must return different strings.
	fmt.Stringer
	// Met reports whether the votes v, out of n stores, are enough.
	Met(v Votes, n int) bool
}

// Votes is the set of stores that voted, by their position in the list given to
// [Combine].
type Votes uint32

// Has reports whether store i has voted.
func (v Votes) Has(i int) bool { return core.Mask(v).Has(i) }

// Len returns how many stores have voted.
func (v Votes) Len() int { return core.Mask(v).Len() }

// Consensus requires a strict majority of the stores, such as 2 of 3, 3 of 4 or 3 of 5.
func Consensus() Strategy { return consensus{} }

// Unanimous requires every store and tolerates no failures.
func Unanimous() Strategy { return unanimous{} }

// AtLeast requires any k stores. [Combine] rejects a k that is not a strict majority. A larger k
// tolerates fewer unavailable stores but replicates each lock more widely.
func AtLeast(k int) Strategy { return atLeast(k) }

// Weighted requires more than half of the total weight. weights must map every store's name, and
// no other name, to a weight of at least 1; otherwise [Combine] fails. Weights are keyed by name
// so that clients may list the stores in any order. A store with more than half of the weight is a
// quorum by itself.
func Weighted(weights map[string]int) Strategy {
	return namedStrategy{rule: topology.Weighted(weights)}
}

// Zones requires a majority of the stores in each of a majority of the zones. Every store needs a
// zone, which is its [Limits.Domain]; see [InDomain]. With three zones of three stores, a quorum
// is two stores in each of two zones, which tolerates the loss of a whole zone plus one store in
// each other zone.
//
// Nesting [Consensus] sets gives the same rule, but queries each zone through a separate
// [CombinedStore]. Zones queries all stores directly.
func Zones() Strategy { return namedStrategy{rule: topology.Zones()} }

// Joint combines two sets so that a lock needs a quorum of each. Its clients and those of either
// set exclude each other, which allows membership changes while locks are held; see [Change].
// Clients should use [DuringChange], which also reconciles MaxTTL and moves held leases.
//
// Its members are the flattened stores of both sets, at most [MaxMembers]. If a name appears in
// both, the old set's store is used.
func Joint(old, new *CombinedStore) (*CombinedStore, error) {
	if isZeroStore(old) || isZeroStore(new) {
		return nil, fmt.Errorf("%w: Joint requires two non-nil sets", ErrInvalidOption)
	}
	byName := map[string]Store{}
	for _, set := range []*CombinedStore{new, old} { // stores of the old set replace those of the new one
		seen := map[string]bool{}
		for _, m := range set.leaves {
			if seen[m.Name()] {
				return nil, fmt.Errorf("%w: Joint: a set has two stores named %q", ErrInvalidOption, m.Name())
			}
			seen[m.Name()], byName[m.Name()] = true, m
		}
	}
	members := slices.SortedFunc(maps.Values(byName), func(a, b Store) int { return strings.Compare(a.Name(), b.Name()) })
	return Combine(namedStrategy{rule: topology.Joint(old.shape, new.shape), joint: true}, members...)
}

type consensus struct{}

func (consensus) String() string { return "consensus" }

func (consensus) Met(v Votes, n int) bool { return v.Len() > n/2 }

type unanimous struct{}

func (unanimous) String() string { return "unanimous" }

func (unanimous) Met(v Votes, n int) bool { return v.Len() == n }

type atLeast int

func (k atLeast) String() string          { return fmt.Sprintf("at least %d", int(k)) }
func (k atLeast) Met(v Votes, _ int) bool { return v.Len() >= int(k) }

// namedStrategy is a strategy that identifies members by name or domain rather than position.
// [Combine] binds its rule to the members.
type namedStrategy struct {
	rule  topology.NamedRule
	joint bool // it combines two sets whose failure domains have been checked
}

func (s namedStrategy) String() string          { return s.rule.String() }
func (s namedStrategy) Met(v Votes, _ int) bool { return s.rule.Met(core.Mask(v)) }

// InDomain assigns a store to a failure domain, such as a host, rack or zone. It only sets the
// store's [Limits.Domain]. A label on a set applies to all its stores. Stores without a label are
// assumed to fail independently.
//
// [Combine] rejects a set in which one domain can form or block a quorum, unless a single store in
// that domain already can. The failure of such a domain either prevents all locking or loses the
// locks whose votes were all in it. [AllowDomain] accepts that risk.
func InDomain(s Store, label string) Store {
	if s == nil {
		return nil // Combine rejects it
	}
	return &inDomain{s, label}
}

type inDomain struct {
	Store
	label string
}

func (d *inDomain) Limits() Limits {
	l := d.Store.Limits()
	l.Domain = d.label
	return l
}

func (d *inDomain) Unwrap() Store { return d.Store }

// AllowDomain wraps s to allow the named failure domains to form or block a quorum, for example
// two of three servers on one host, or a test setup on one machine. [Locker.Check] still reports
// them as [EventAdvice]. The fingerprint is not affected.
func AllowDomain(s Strategy, labels ...string) Strategy { return allowDomain{s, labels} }

type allowDomain struct {
	Strategy
	labels []string
}
