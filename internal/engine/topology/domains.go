package topology

import (
	"fmt"
	"maps"
	"slices"
)

// A failure domain is a label for stores that can fail together, such as a zone. This file finds the domains that defeat
// the purpose of a quorum. For example, if two of three stores are in one zone, an outage of that zone blocks all locks,
// and a loss of its data loses those that are held.

// CheckDomains returns an error if a failure domain that is not in allowed can form or block a
// quorum. It records the allowed ones for [Set.Risks], and must be called before s is shared.
func (s *Set) CheckDomains(allowed []string) error {
	stores := map[string][]int{}
	for i, leaf := range s.Leaves {
		for _, label := range leaf.domains {
			stores[label] = append(stores[label], i)
		}
	}
	for _, label := range slices.Sorted(maps.Keys(stores)) {
		inside := stores[label]
		blocks := !s.IsQuorum(func(i int) bool { return !slices.Contains(inside, i) })
		decides := s.IsQuorum(func(i int) bool { return slices.Contains(inside, i) })
		// If one of its stores has the same power, the risk is inherent in the chosen strategy: any store
		// blocks Unanimous, and a large weight is deliberate.
		for _, one := range inside {
			blocks = blocks && s.IsQuorum(func(i int) bool { return i != one })
			decides = decides && !s.IsQuorum(func(i int) bool { return i == one })
		}
		var risk string
		switch {
		case decides:
			risk = fmt.Sprintf("the %d stores in domain %q form a quorum by themselves: "+
				"if they all lose their data, held locks are lost", len(inside), label)
		case blocks:
			risk = fmt.Sprintf("without the %d stores in domain %q there is no quorum: "+
				"if they all fail, no lock can be acquired", len(inside), label)
		default:
			continue
		}
		if !slices.Contains(allowed, label) {
			return fmt.Errorf("%s; distribute the stores across more domains, or accept the risk with AllowDomain", risk)
		}
		s.risks = append(s.risks, risk)
	}
	return nil
}

// Risks describes the accepted risks of the set and its nested sets.
func (s *Set) Risks() []string {
	risks := slices.Clone(s.risks)
	for _, m := range s.Members {
		if m.Set != nil {
			risks = append(risks, m.Set.Risks()...)
		}
	}
	return risks
}
