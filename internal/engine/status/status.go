// Package status evaluates what the stores report about a key and about themselves: who holds the
// key, how long quarantines last, and how many more stores may fail.
package status

import (
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/engine/topology"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// ErrNoInspector distinguishes a store that does not support inspection from one whose server was
// rejected as unsafe. The errors of both match quorum.ErrUnsupported.
var ErrNoInspector = errors.New("cannot be inspected")

// Store is what one leaf of a set reported. If Failed is set, it has no holder and no quarantine.
type Store struct {
	Failed         bool // the query failed
	Mismatch       bool // it failed because of a configuration mismatch
	NotInspectable bool // it failed because the store does not support inspection

	Held   bool
	Shared bool   // held by readers
	Owner  string // the first holder
	Votes  []Vote // of all holders

	Quarantine     bool
	QuarantineLeft time.Duration
	Unused         bool // see [core.StepReading]
	LacksValues    bool
}

// Vote is a holder's vote in one store.
type Vote struct {
	Owner  string
	Recent bool // granted less than [RecentFor] ago
}

// RecentFor is how long a new lease may take to collect the votes that it did not need for a quorum.
const RecentFor = time.Second

// Evaluator evaluates the states of a set's stores. Its methods take one state for each leaf.
type Evaluator struct {
	Set          *topology.Set
	MaxTTL       time.Duration
	TrustsUnused bool // the stores may vote immediately if they all prove to be unused
}

// Holder returns the owner that has the votes of a quorum, or "readers" for a shared lock. If there
// is none, free reports whether a quorum has no holder.
func (e Evaluator) Holder(states []Store) (owner string, free bool) {
	t := tally(e.Set, states)
	return t.owner, t.free
}

// keyState is the state of a key in a store or set: free, held by owner, or unknown.
type keyState struct {
	free  bool
	owner string
}

// tally combines the states of a set's leaves according to its strategy and those of nested sets.
func tally(set *topology.Set, states []Store) keyState {
	var free core.Mask
	votes := map[string]core.Mask{} // by owner
	for i, m := range set.Members {
		var t keyState
		if from, to := set.Span(i); m.Set != nil {
			t = tally(m.Set, states[from:to])
		} else {
			t = tallyOf(states[from])
		}
		if t.free {
			free = free.With(i)
		}
		if t.owner != "" {
			votes[t.owner] = votes[t.owner].With(i)
		}
	}
	result := keyState{free: set.Rule.Met(free)}
	for owner, members := range votes {
		if set.Rule.Met(members) {
			result.owner = owner // the only one, since any two quorums share a store
		}
	}
	return result
}

// readers is the placeholder owner of all shared votes.
const readers = "readers"

func tallyOf(s Store) keyState {
	switch {
	case s.Failed || (s.QuarantineLeft > 0 && !s.Held):
		return keyState{} // unknown
	case !s.Held:
		return keyState{free: true}
	case s.Shared:
		return keyState{owner: readers}
	}
	return keyState{owner: s.Owner}
}

// Spare returns how many more stores may fail before locks or values become unavailable, or -1 if
// they already are. locksOnly reports that only values are unavailable.
//
// The result is also at most the number of failures that each holder of the key survives. A store
// without the holder's vote does not help it: the holder may be paused, or another client's vote may
// occupy that store.
func (e Evaluator) Spare(states []Store) (n int, locksOnly bool) {
	n = spare(e.Set, states, Store.recovered)
	checked := map[string]bool{}
	for _, s := range states {
		for _, v := range s.Votes {
			if v.Recent || checked[v.Owner] {
				continue
			}
			checked[v.Owner] = true
			// Votes that form no quorum are leftovers.
			if held := spare(e.Set, states, func(s Store) bool { return s.NotInspectable || s.hasVoteOf(v.Owner) }); held >= 0 {
				n = min(n, held)
			}
		}
	}
	return n, n < 0 && spare(e.Set, states, Store.votes) >= 0
}

func (s Store) hasVoteOf(owner string) bool {
	return slices.ContainsFunc(s.Votes, func(v Vote) bool { return v.Owner == owner })
}

// votes reports whether the store would vote in the next acquisition. A store that cannot be
// inspected is assumed to.
func (s Store) votes() bool {
	return (!s.Failed || s.NotInspectable) && s.QuarantineLeft == 0
}

// recovered reports whether the store votes and lacks no values.
func (s Store) recovered() bool {
	mayHaveLostData := s.Quarantine && !s.Unused
	return s.votes() && !s.LacksValues && !mayHaveLostData
}

// spare returns how many of the working stores may fail. states has one element for
// each leaf of the set.
func spare(set *topology.Set, states []Store, works func(Store) bool) int {
	var voting core.Mask
	failures := make([]int, len(set.Members)) // leaf failures needed to disable each member
	for i, m := range set.Members {
		if from, to := set.Span(i); m.Set != nil {
			failures[i] = spare(m.Set, states[from:to], works) + 1
		} else if works(states[from]) {
			failures[i] = 1
		}
		if failures[i] > 0 {
			voting = voting.With(i)
		}
	}
	least := len(states)                               // the fewest leaf failures that leave no quorum
	for left := voting; ; left = (left - 1) & voting { // each subset
		if !set.Rule.Met(left) {
			sum := 0
			for i, n := range failures {
				if !left.Has(i) {
					sum += n
				}
			}
			least = min(least, sum)
		}
		if left == 0 {
			return least - 1
		}
	}
}

// MayCatchUp reports whether a store has a configuration mismatch while a quorum has this set's configuration.
func (e Evaluator) MayCatchUp(states []Store) bool {
	return len(states) <= core.MaxMembers && e.Set.IsQuorum(func(i int) bool { return !states[i].Failed }) &&
		slices.ContainsFunc(states, func(s Store) bool { return s.Mismatch })
}
