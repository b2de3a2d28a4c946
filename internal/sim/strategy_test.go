package sim

import (
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// The other strategies of package quorum, written as rules, keep all guarantees under all
// faults.
func TestStrategiesKeepGuarantees(t *testing.T) {
	for name, s := range map[string]struct {
		stores int
		met    func(core.Mask) bool
	}{
		"at least 4 of 5": {5, func(s core.Mask) bool { return s.Len() >= 4 }},
		"unanimous":       {3, func(s core.Mask) bool { return s.Len() == 3 }},
		"weights 2 1 1 1": {4, func(s core.Mask) bool { return s.Len()+(s&1).Len() >= 3 }},
		"three zones of two, two and three": {7, func(s core.Mask) bool {
			zones := 0
			for _, zone := range []core.Mask{0b0000011, 0b0001100, 0b1110000} {
				if 2*(s&zone).Len() > zone.Len() {
					zones++
				}
			}
			return zones >= 2
		}},
	} {
		t.Run(name, func(t *testing.T) {
			rule, acquired := core.Tabulate(s.stores, s.met), 0
			if a, b, split := rule.Split(); split {
				t.Fatalf("quorums %b and %b are disjoint", a, b)
			}
			n := seedCount(t) / 8
			for i := range n {
				seed := firstSeed() + i
				r := RunSeed(seed, Config{Rule: rule})
				if len(r.Violations) > 0 {
					t.Fatalf("seed %d: %v", seed, r.Violations[0])
				}
				acquired += r.Acquired
			}
			if acquired < int(n) {
				t.Errorf("only %d acquisitions in %d runs; the test is too weak", acquired, n)
			}
		})
	}
}

// While a set changes from {a, b, c} to {c, d, e}, a quorum is a majority of both. Such
// quorums must keep all guarantees, like any other strategy. The change itself is tested in
// membership_test.go.
func TestJointQuorumsKeepGuarantees(t *testing.T) {
	joint := core.Tabulate(5, func(s core.Mask) bool {
		before, after := s&0b00111, s&0b11100
		return before.Len() >= 2 && after.Len() >= 2
	})
	if a, b, split := joint.Split(); split {
		t.Fatalf("the joint rule has disjoint quorums %b and %b", a, b)
	}
	n, acquired := seedCount(t)/4, 0
	for i := range n {
		seed := firstSeed() + i
		r := RunSeed(seed, Config{Rule: joint})
		if len(r.Violations) > 0 {
			t.Fatalf("seed %d: %v", seed, r.Violations[0])
		}
		acquired += r.Acquired
	}
	if acquired < int(n) {
		t.Errorf("only %d acquisitions in %d runs; the test is too weak", acquired, n)
	}
}

// A set whose members are sets of stores keeps all guarantees, even if stores lose their
// data.
func TestNestedSetsKeepGuarantees(t *testing.T) {
	total := &Report{}
	for seed := range seedCount(t) / 16 {
		for _, base := range []Config{{Stores: 9, Zones: 3}, {Stores: 6, Zones: 2}} {
			r := RunSeed(seed, base)
			total.Add(r)
			if len(r.Violations) > 0 {
				shrunk := Shrink(r, func(cfg Config) *Report { return Run(cfg, Seeded(seed)) })
				t.Fatalf("seed %d, %d zones: %v\n%v", seed, base.Zones, r.Violations[0], shrunk.Plan)
			}
		}
	}
	if total.Acquired == 0 || total.Refills == 0 {
		t.Error("no lock was acquired, or no store was recovered")
	}
	t.Logf("\n%v", total)
}
