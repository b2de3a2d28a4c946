package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Random generates every request order, and can keep a given one.
func TestRandomConfigCoversAllQueryOrdersUnlessFixed(t *testing.T) {
	drawn := map[core.Order]int{}
	for seed := range uint64(60) {
		drawn[Random(Config{}, Seeded(seed)).Order]++
		for o := core.InOrder; o <= core.QuorumAtOnce; o++ {
			c := Random(Config{Order: o, KeepOrder: true}, Seeded(seed))
			if c.Order != o || c.Work.AnyWay != 0 {
				t.Fatalf("seed %d: requested order %v, got %v, with a random order in %d ppm of acquisitions", seed, o, c.Order, c.Work.AnyWay)
			}
		}
	}
	for o := core.InOrder; o <= core.QuorumAtOnce; o++ {
		if drawn[o] < 10 {
			t.Errorf("order %v was generated for only %d of 60 seeds", o, drawn[o])
		}
	}
}

// Generated plans respect the assumption that only a minority of stores loses data at a time.
func TestPlansLimitDataLossToAMinority(t *testing.T) {
	cfg := Config{Stores: 3}.withDefaults()
	d := planGenerator{cfg: &cfg}
	first := Fault{Kind: Forget, At: time.Minute, Stores: core.Mask(0).With(0)}
	for _, c := range []struct {
		at   time.Duration
		want bool
	}{{time.Minute + time.Second, false}, {time.Minute + 10*cfg.MaxTTL, true}} {
		if got := d.quorumKeepsData([]Fault{first}, Fault{Kind: Restart, At: c.at, Stores: core.Mask(0).With(1)}); got != c.want {
			t.Errorf("quorumKeepsData with a second data loss at %v = %v", c.at, got)
		}
	}
	if d.quorumKeepsData(nil, Fault{Kind: Forget, Stores: core.Mask(3)}) {
		t.Error("quorumKeepsData allows two of three stores to lose data simultaneously")
	}
}

// weightedRule gives the last of four stores two votes, and requires three votes.
func weightedRule() *core.Rule {
	return core.Tabulate(4, func(s core.Mask) bool { return s.Len()+(s&0b1000).Len() >= 3 })
}

// Redirecting an address to another member's server violates assumption A8. Here server a is
// counted only once, but with the weight of d, whose vote for the holder is no longer visible.
func TestRedirectedAddressBreaksExclusionOfWeightedStores(t *testing.T) {
	s, err := ParseScenario(`stores 4
		clients A B
		order all at once
		until 4s
		at 0s for 4s partition A from a b
		at 0s for 4s partition B from a
		at 1s A acquires
		at 2s for 2s twins a d
		at 3s B tries`)
	if err != nil {
		t.Fatal(err)
	}
	s.Config.Rule = weightedRule()
	if got := s.Play().Violations; len(got) == 0 || got[0].Checker != Exclusion {
		t.Errorf("violations = %v, want a violation of exclusion", got)
	}
}

func TestPlansRedirectAddressesOnlyIfStoresAreInterchangeable(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  Config
		want bool
	}{
		"majority":    {Config{Stores: 5}, true},
		"weighted":    {Config{Rule: weightedRule()}, false},
		"nested sets": {Config{Stores: 9, Zones: 3}, false},
	} {
		cfg, got := c.cfg.withDefaults(), false
		for seed := range uint64(200) {
			got = got || slices.ContainsFunc(generatePlan(&cfg, Seeded(seed)).Faults, func(f Fault) bool { return f.Kind == Twins })
		}
		if got != c.want {
			t.Errorf("%s: some plan redirects an address = %v, want %v", name, got, c.want)
		}
	}
}
