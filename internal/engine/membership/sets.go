package membership

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/internal/engine/topology"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file relates the three sets of a membership change to each other: the old one, the new one, and the joint set,
// which contains both. Each numbers its members differently. For example, if {a, b, c} becomes {c, d, e}, store c is
// member 2 of the old set and member 0 of the new one. The functions here match stores by name, and express both sets in
// the numbering of the joint set.
//
// A member is a direct child of a set, and is either a store or a nested set. A leaf is a store at any depth. The joint
// set is flat, so its members are the leaves of the other two.

// WriteQuorum returns a test for whether some members of joint may have acknowledged the write of a lock value. The
// recovery of values uses it to decide whether the stores that it can read have every value. For example, once {a, b,
// c} has become {c, d, e}, a value may exist only in d and e, so reading a, b and c is not enough.
//
// A quorum of the old set always passes the test. A quorum of the new set passes only if the change may have opened
// that set, which means that clients may use it without the old one. That is so if a store serves the new set or has
// committed to opening it, or if the stores that did not respond form a new quorum and could thus hide the opening.
// responses has the sets that each member of joint serves.
func WriteQuorum(from, to Side, joint *topology.Set, responses []core.SetsResponse) lockvalue.Quorum {
	_, old := from.Set.Within(joint)
	_, new := to.Set.Within(joint)
	showsOpening := func(r core.SetsResponse) bool { return r.Sets.Has(to.Fingerprint) || r.Sets.Committed() }
	unresponsive := func(i int) bool { return !responses[i].Responded }
	mayBeOpen := slices.ContainsFunc(responses, showsOpening) || new(unresponsive)
	return func(has func(int) bool) bool { return old(has) || (mayBeOpen && new(has)) }
}

// CheckServers returns an error if two members of joint are the same server. Such a change could
// never complete, because a server has only one vote. servers has each member's server ID, or "" if
// it is unknown.
func CheckServers(to, joint *topology.Set, servers []string) error {
	inNew, _ := to.Within(joint)
	seen := topology.NewServers(len(servers))
	for i, server := range servers {
		first := seen.Register(i, server)
		if first < 0 {
			continue
		}
		old, other := i, first
		if inNew.Has(old) {
			old, other = first, i
		}
		err := fmt.Errorf("store %q is the same server as %q; nothing was changed", joint.Members[other].Name, joint.Members[old].Name)
		if !inNew.Has(old) { // it was renamed
			err = fmt.Errorf("%w; an existing server must keep its name, so append %q to its DSN in the new list", err, "?name="+inQuery(joint.Members[old].Name))
		}
		return err
	}
	return nil
}

// inQuery escapes a name for a DSN query if necessary.
func inQuery(name string) string {
	if strings.ContainsAny(name, "%&+#; ") {
		return url.QueryEscape(name)
	}
	return name
}

// ChangeConfig returns the rules and fingerprints of a change, with stores numbered as the members of joint.
func ChangeConfig(from, to, joint Side) core.SetChangeConfig {
	cfg := core.SetChangeConfig{From: from.Fingerprint, Joint: joint.Fingerprint, To: to.Fingerprint}
	within := func(s *topology.Set) (core.Mask, *core.Rule) {
		members, isQuorum := s.Within(joint.Set)
		return members, core.Tabulate(len(joint.Set.Members), func(votes core.Mask) bool { return isQuorum(votes.Has) })
	}
	cfg.OldStores, cfg.Old = within(from.Set)
	cfg.NewStores, cfg.New = within(to.Set)
	return cfg
}

// Sources returns, for each member of to, the members of from that have a leaf in common with it. A lease needs this
// mapping to move between the sets; see [core.Move]. For example, if {a, b, c} becomes {{a, b}, c, d}, the result is
// {0, 1}, {2} and the empty mask. Unlike the other functions, Sources uses the numbering of each set.
func Sources(from, to *topology.Set) []core.Mask {
	memberOf := map[string]int{}
	eachLeaf(from, func(member int, name string) { memberOf[name] = member })
	sources := make([]core.Mask, len(to.Members))
	eachLeaf(to, func(member int, name string) {
		if source, shared := memberOf[name]; shared {
			sources[member] = sources[member].With(source)
		}
	})
	return sources
}

func eachLeaf(s *topology.Set, visit func(member int, name string)) {
	for member := range s.Members {
		first, end := s.Span(member)
		for _, leaf := range s.Leaves[first:end] {
			visit(member, leaf.Name)
		}
	}
}
