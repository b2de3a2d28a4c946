package topology

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file has the strategies that do not just count votes. For example, with the weights 2, 1, 1 and 1, the first
// store and any other are a quorum, so every client must know which store is the first, however it lists them.

// NamedRule defines quorums by the names or domains of the members rather than their positions. Only
// the result of Bind is usable. Its string is independent of the order of the members, so that all
// clients compute the same fingerprint.
type NamedRule interface {
	fmt.Stringer
	Bind(members []Member) (NamedRule, error)
	Met(votes core.Mask) bool
}

// Weighted requires more than half of the total weight. weights is keyed by name.
func Weighted(weights map[string]int) NamedRule { return weighted{weights: maps.Clone(weights)} }

// Zones requires a majority of the members in each of a majority of the domains.
func Zones() NamedRule { return zones{} }

// Joint requires a quorum of each set.
func Joint(old, new *Set) NamedRule { return joint{old: old, new: new} }

// weighted implements Weighted. Bind sets byMember and total.
type weighted struct {
	weights  map[string]int // by name
	byMember []int
	total    int
}

// maxWeight ensures that a sum of weights fits into an int on every machine.
const maxWeight = 1_000_000

func (w weighted) Bind(members []Member) (NamedRule, error) {
	w.byMember, w.total = make([]int, len(members)), 0
	for i, m := range members {
		n, ok := w.weights[m.Name]
		switch {
		case !ok:
			return nil, fmt.Errorf("Weighted: no weight for store %q", m.Name)
		case n < 1 || n > maxWeight:
			return nil, fmt.Errorf("Weighted: weight %d of store %q must be between 1 and %d",
				n, m.Name, maxWeight)
		}
		w.byMember[i] = n
		w.total += n
	}
	for _, name := range slices.Sorted(maps.Keys(w.weights)) {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.Name == name }) {
			return nil, fmt.Errorf("Weighted: weight for unknown store %q", name)
		}
	}
	return w, nil
}

// Met compares with half of the total weight. A configurable threshold would be easy to get wrong.
func (w weighted) Met(v core.Mask) bool {
	sum := 0
	for i, n := range w.byMember {
		if v.Has(i) {
			sum += n
		}
	}
	return sum > w.total/2
}

func (w weighted) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(w.weights)) {
		parts = append(parts, fmt.Sprintf("%q=%d", name, w.weights[name]))
	}
	return "weighted(" + strings.Join(parts, " ") + ")"
}

// zones implements Zones. Bind sets its fields.
type zones struct {
	text    string
	members []core.Mask // of each zone
}

func (z zones) Bind(members []Member) (NamedRule, error) {
	votes := map[string]core.Mask{}
	names := map[string][]string{}
	for i, m := range members {
		zone := m.Domain
		if zone == "" {
			return nil, fmt.Errorf("Zones: store %q has no zone; assign one with InDomain", m.Name)
		}
		votes[zone] = votes[zone].With(i)
		names[zone] = append(names[zone], fmt.Sprintf("%q", m.Name))
	}
	var parts []string
	z.members = nil
	for _, zone := range slices.Sorted(maps.Keys(votes)) {
		slices.Sort(names[zone])
		parts = append(parts, fmt.Sprintf("%q: %s", zone, strings.Join(names[zone], " ")))
		z.members = append(z.members, votes[zone])
	}
	z.text = "(" + strings.Join(parts, "; ") + ")"
	return z, nil
}

func (z zones) Met(v core.Mask) bool {
	agree := 0
	for _, zone := range z.members {
		if (v & zone).Len() > zone.Len()/2 {
			agree++
		}
	}
	return agree > len(z.members)/2
}

func (z zones) String() string { return "zones" + z.text }

// joint is the strategy of Joint. Bind sets index.
type joint struct {
	old, new *Set
	index    map[string]int // position of a member, by its name
}

func (j joint) Bind(members []Member) (NamedRule, error) {
	j.index = map[string]int{}
	for i, m := range members {
		j.index[m.Name] = i
	}
	return j, nil
}

func (j joint) Met(v core.Mask) bool {
	met := func(s *Set) bool {
		return s.IsQuorum(func(leaf int) bool { return v.Has(j.index[s.Leaves[leaf].Name]) })
	}
	return met(j.old) && met(j.new)
}

func (j joint) String() string { return "joint(" + j.old.Describe() + " " + j.new.Describe() + ")" }
