package simulation

import (
	"fmt"
	"math/bits"
	"time"

	"github.com/quorumlock/quorum"
)

// storeMask is a set of store IDs.
type storeMask uint32

const (
	maxStores           = 32
	allStores storeMask = 1<<maxStores - 1
)

func only(id int) storeMask         { return 1 << id }
func (m storeMask) has(id int) bool { return m&only(id) != 0 }
func (m storeMask) count() int      { return bits.OnesCount32(uint32(m)) }
func storeName(id int) string       { return fmt.Sprint("s", id) }
func majority(some, total int) bool { return 2*some > total }

func (m storeMask) ids() []int {
	ids := make([]int, 0, m.count())
	for ; m != 0; m &= m - 1 {
		ids = append(ids, bits.TrailingZeros32(uint32(m)))
	}
	return ids
}

func (m storeMask) String() string {
	if m == allStores {
		return "all stores"
	}
	return fmt.Sprint(m.ids())
}

// layout is the rule by which the stores of a set form a quorum.
type layout string

const (
	consensus layout = "consensus"
	unanimous layout = "unanimous"
	allButOne layout = "all but one" // AtLeast
	weighted  layout = "weighted"    // the first store has two votes
	zones     layout = "zones"       // the stores are assigned to three zones in turn
	nested    layout = "nested"      // the first three stores form one member
)

// storeSet is a configuration on which all clients must agree.
type storeSet struct {
	stores storeMask
	layout layout
	maxTTL time.Duration
}

func (s storeSet) String() string { return fmt.Sprintf("{%v %s %v}", s.stores, s.layout, s.maxTTL) }

// hasQuorumWithout reports whether the stores that are not in failed form a quorum. It does not use
// the library, so that a bug in a strategy cannot excuse itself.
func (s storeSet) hasQuorumWithout(failed storeMask) bool {
	if s.stores&failed == 0 {
		return true
	}
	n, up := s.stores.count(), (s.stores &^ failed).count()
	switch s.layout {
	case unanimous:
		return false
	case allButOne:
		return up >= n-1
	case weighted:
		if !failed.has(s.stores.ids()[0]) {
			up++
		}
		return majority(up, n+1)
	case zones, nested:
		groups, groupsUp := s.groups(), 0
		for _, group := range groups {
			if majority((group &^ failed).count(), group.count()) {
				groupsUp++
			}
		}
		return majority(groupsUp, len(groups))
	}
	return majority(up, n)
}

// groups returns the zones, or the direct members of a nested set.
func (s storeSet) groups() []storeMask {
	var groups []storeMask
	for i, id := range s.stores.ids() {
		at := i % 3
		if s.layout == nested {
			at = max(i-2, 0)
		}
		if at == len(groups) {
			groups = append(groups, 0)
		}
		groups[at] |= only(id)
	}
	return groups
}

// spare returns how many stores may fail, whichever they are, besides those that are down.
func (s storeSet) spare(down storeMask) int {
	if !s.hasQuorumWithout(down) {
		return -1
	}
	fewest := s.stores.count()
	for failed := s.stores; failed != 0; failed = (failed - 1) & s.stores {
		if !s.hasQuorumWithout(down | failed) {
			fewest = min(fewest, failed.count())
		}
	}
	return fewest - 1
}

// combine builds the set from the stores that connect returns.
func (s storeSet) combine(connect func(id int) quorum.Store) *quorum.CombinedStore {
	var members []quorum.Store
	for _, id := range s.stores.ids() {
		members = append(members, connect(id))
	}
	strategy := quorum.Consensus()
	switch s.layout {
	case unanimous:
		strategy = quorum.Unanimous()
	case allButOne:
		strategy = quorum.AtLeast(len(members) - 1)
	case weighted:
		weights := map[string]int{}
		for _, m := range members {
			weights[m.Name()] = 1
		}
		weights[members[0].Name()] = 2
		strategy = quorum.Weighted(weights)
	case zones:
		for i, m := range members {
			members[i] = quorum.InDomain(m, zoneName(i))
		}
		strategy = quorum.Zones()
	case nested:
		members = append([]quorum.Store{must(quorum.Combine(strategy, members[:3]...))}, members[3:]...)
	}
	return must(quorum.Combine(strategy, members...))
}

func zoneName(index int) string { return fmt.Sprint("z", index%3) }

// must is for errors that only a mistake in the simulation can cause.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
