// Package topology describes the structure of a set of stores: its members, its nested sets and
// its quorums. It knows stores only by name and performs no I/O.
//
// A member is a direct child of a set and may be a set itself. A leaf is a store at any depth, and
// leaves are numbered in depth-first order.
package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Member is a store or a nested set.
type Member struct {
	Name   string
	Domain string // the failure domain; may be empty
	Set    *Set   // nil for a store
	Cost   int    // see Ranking
}

// Leaf is a store and its position in the set that directly contains it.
type Leaf struct {
	Name    string
	Parent  *Set
	Member  int      // index in Parent.Members
	domains []string // its own and those of the enclosing sets
}

// Set is a set of stores. Its exported fields must not be modified.
type Set struct {
	Name    string     // depends on the order of the members only if the strategy does
	Rule    *core.Rule // the quorums of Members
	Members []Member
	Leaves  []Leaf

	strategy string
	ordered  bool     // the strategy depends on the order of the members
	depth    int      // nesting depth, including this set
	first    []int    // index of each member's first leaf, followed by the number of leaves
	risks    []string // accepted by CheckDomains
}

// Strategy defines the quorums of a set.
type Strategy struct {
	fmt.Stringer
	Met    func(core.Mask) bool
	ByName bool // the strategy identifies members by name, so their order is irrelevant
}

// maxDepth is the maximum nesting depth. Each level has at most half the call timeout of its parent.
const maxDepth = 8

// New returns a set. It fails if the strategy is unsafe or the nesting is too deep.
func New(strategy Strategy, members []Member) (*Set, error) {
	s := &Set{Members: members, depth: 1, first: []int{0}}
	if err := s.tabulate(strategy); err != nil {
		return nil, err
	}
	names := make([]string, len(members))
	for i, m := range members {
		leaves := []Leaf{{Name: m.Name, Parent: s, Member: i}}
		if m.Set != nil {
			leaves, s.depth = m.Set.Leaves, max(s.depth, m.Set.depth+1)
		}
		for _, leaf := range leaves {
			if m.Domain != "" && !slices.Contains(leaf.domains, m.Domain) {
				leaf.domains = append(slices.Clone(leaf.domains), m.Domain)
			}
			s.Leaves = append(s.Leaves, leaf)
		}
		names[i], s.first = m.Name, append(s.first, len(s.Leaves))
	}
	if s.depth > maxDepth {
		//lint:ignore ST1005 the message starts with the name of a function
		return nil, fmt.Errorf("Combine: sets are nested %d levels deep, but the maximum is %d", s.depth, maxDepth)
	}
	s.strategy, s.ordered = strategy.String(), !strategy.ByName && !s.Rule.Counts()
	if !s.ordered {
		slices.Sort(names)
	}
	s.Name = s.strategy + "{" + strings.Join(names, ", ") + "}"
	return s, nil
}

// tabulate evaluates a strategy for every subset of members, and checks that it is monotonic and
// that its quorums intersect. It converts a panic into an error.
func (s *Set) tabulate(strategy Strategy) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("strategy panicked: %v", p)
		}
	}()
	n := len(s.Members)
	s.Rule = core.Tabulate(n, strategy.Met)
	if small, large, bad := s.Rule.NonMonotonic(); bad {
		return fmt.Errorf("strategy %s is met by %s but not by %s: an additional vote must not invalidate a quorum", strategy, s.names(small), s.names(large))
	}
	if a, b, bad := s.Rule.Split(); bad {
		return fmt.Errorf("strategy %s is met by both %s and %s, which are disjoint: two owners could hold the same lock", strategy, s.names(a), s.names(b))
	}
	if !s.Rule.Met(core.Full(n)) {
		return fmt.Errorf("strategy %s is not met even by all %d stores", strategy, n)
	}
	return nil
}

// names returns the names of some members as {a, b}.
func (s *Set) names(members core.Mask) string {
	return "{" + strings.Join(s.memberNames(members), ", ") + "}"
}

func (s *Set) memberNames(members core.Mask) (names []string) {
	for i := range members.All() {
		names = append(names, s.Members[i].Name)
	}
	return names
}

// Nested reports whether a member is itself a set.
func (s *Set) Nested() bool { return s.depth > 1 }

// Span returns the half-open range of leaves that belong to a member.
func (s *Set) Span(member int) (from, to int) { return s.first[member], s.first[member+1] }

// IsQuorum reports whether the leaves for which has returns true form a quorum, taking nested
// strategies into account. It calls has once for every leaf.
func (s *Set) IsQuorum(has func(leaf int) bool) bool { return s.isQuorum(has, 0) }

func (s *Set) isQuorum(has func(int) bool, offset int) bool { return s.Rule.Met(s.voting(has, offset)) }

// CountMembers returns the number of members that vote if the leaves that satisfy has do.
func (s *Set) CountMembers(has func(leaf int) bool) int { return s.voting(has, 0).Len() }

func (s *Set) voting(has func(int) bool, offset int) core.Mask {
	return core.MaskWhere(len(s.Members), func(i int) bool {
		if nested := s.Members[i].Set; nested != nil {
			return nested.isQuorum(has, offset+s.first[i])
		}
		return has(offset + s.first[i])
	})
}

// Within maps s onto joint, a flat set that contains all its leaves by name. It returns the
// members of joint that belong to s, and [Set.IsQuorum] in terms of the members of joint.
func (s *Set) Within(joint *Set) (members core.Mask, isQuorum func(has func(member int) bool) bool) {
	index := make([]int, len(s.Leaves))
	for i, leaf := range s.Leaves {
		index[i] = slices.IndexFunc(joint.Members, func(m Member) bool { return m.Name == leaf.Name })
		members = members.With(index[i])
	}
	return members, func(has func(int) bool) bool {
		return s.IsQuorum(func(leaf int) bool { return has(index[leaf]) })
	}
}
