package topology

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

type text string

func (t text) String() string { return string(t) }

func stores(names string) (members []Member) {
	for name := range strings.FieldsSeq(names) {
		members = append(members, Member{Name: name})
	}
	return members
}

func majority(t *testing.T, members ...Member) *Set {
	t.Helper()
	s, err := New(Strategy{Stringer: text("consensus"), Met: core.Majority(len(members)).Met}, members)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func asMember(s *Set) Member { return Member{Name: s.Name, Set: s} }

func TestUnsafeStrategiesAreRejected(t *testing.T) {
	for name, met := range map[string]func(core.Mask) bool{
		"disjoint quorums": func(s core.Mask) bool { return s.Len() >= 1 },
		"not monotonic":    func(s core.Mask) bool { return s.Len() == 2 },
		"never met":        func(core.Mask) bool { return false },
		"panics":           func(core.Mask) bool { panic("bug") },
	} {
		if _, err := New(Strategy{Stringer: text(name), Met: met}, stores("a b c")); err == nil {
			t.Errorf("%s: New succeeded", name)
		}
	}
}

func TestLeavesOfNestedSetsAreNumberedDepthFirst(t *testing.T) {
	inner := majority(t, stores("b c d")...)
	s := majority(t, Member{Name: "a"}, asMember(inner), Member{Name: "e"})
	if from, to := s.Span(1); from != 1 || to != 4 || !s.Nested() || inner.Nested() {
		t.Errorf("Span(1) = %d, %d; Nested() = %v outside and %v inside", from, to, s.Nested(), inner.Nested())
	}
	if c := s.Leaves[2]; c.Name != "c" || c.Parent != inner || c.Member != 1 {
		t.Errorf("Leaves[2] = %+v, want the second member of the nested set", c)
	}
	for names, want := range map[string]bool{"ae": true, "abc": true, "cde": true, "ab": false, "bcd": false} {
		if got := s.IsQuorum(func(leaf int) bool { return strings.Contains(names, s.Leaves[leaf].Name) }); got != want {
			t.Errorf("IsQuorum(%s) = %v, want %v", names, got, want)
		}
	}
}

func TestSubsetQuorumIsMappedByMemberName(t *testing.T) {
	members, isQuorum := majority(t, stores("e a c")...).Within(majority(t, stores("a b c d e")...))
	if members != 0b10101 || !isQuorum(core.Mask(0b10001).Has) || isQuorum(core.Mask(0b01011).Has) {
		t.Errorf("members = %b, or the quorums are wrong", members)
	}
}

func TestRegisterDetectsMembersSharingAServer(t *testing.T) {
	x := NewServers(3)
	for i, step := range []struct {
		member int
		server string
		want   int
	}{{0, "x", -1}, {1, "y,x", 0}, {1, "", 0}, {2, "", -1}, {0, "z", -1}, {1, "y,x", -1}} {
		if got := x.Register(step.member, step.server); got != step.want {
			t.Errorf("step %d: Register(%d, %q) = %d, want %d", i, step.member, step.server, got, step.want)
		}
	}
	if got := x.All(); got != "z,y,x" {
		t.Errorf("All() = %q", got)
	}
}

func TestQuorumInOneFailureDomainRequiresOptIn(t *testing.T) {
	members := stores("a b c")
	members[0].Domain, members[1].Domain = "rack", "rack"
	if err := majority(t, members...).CheckDomains([]string{"other"}); err == nil {
		t.Error("two of three stores in one domain were accepted")
	}
	s := majority(t, members...)
	if err := s.CheckDomains([]string{"rack"}); err != nil {
		t.Fatal(err)
	}
	if risks := majority(t, asMember(s)).Risks(); len(risks) != 1 || !strings.Contains(risks[0], `"rack"`) {
		t.Errorf("Risks() = %q, want that of the nested set", risks)
	}
}
