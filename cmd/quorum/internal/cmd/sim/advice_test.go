package sim

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/sim"
)

func TestMoreStoresAreRecommendedOnlyForAClearGain(t *testing.T) {
	// The standard errors are 1 lost lock and 7 failed acquisitions per million.
	estimate := func(lost, unavailable float64) outcome {
		return outcome{lost: lost / million, unavailable: unavailable / million, lostVariance: 1e-12, unavailableVariance: 49e-12}
	}
	rows := []setup{{Config: sim.Config{Stores: 5}}, {Config: sim.Config{Stores: 3}}}
	for _, c := range []struct {
		name        string
		three, five outcome
		want        int
	}{
		{"both meet the targets", estimate(9, 90), estimate(0, 0), 3},
		{"noise crosses a target", estimate(0, 110), estimate(0, 100), 3},
		{"noise above a target", estimate(0, 210), estimate(0, 200), 3},
		{"a gain at a target that is met", estimate(9, 110), estimate(0, 100), 3},
		{"clearly more available", estimate(0, 200), estimate(0, 100), 5},
		{"clearly fewer losses", estimate(20, 100), estimate(0, 100), 5},
		{"no overlaps", outcome{overlap: 1e-9}, estimate(0, 0), 5},
	} {
		if chosen, _ := recommend(rows, []outcome{c.five, c.three}); rows[chosen].Stores != c.want {
			t.Errorf("%s: recommended %d stores, want %d", c.name, rows[chosen].Stores, c.want)
		}
	}
}

func TestAdviceNamesTheAdvantageOfRedlock(t *testing.T) {
	t.Parallel()
	const flags = "--load calm --stores 1 --ttl 30s --seeds 1 --against redlock"
	if out := sizeOutput(t, flags+" --restarts 10s/day"); !strings.Contains(out, `Redlock does better on "no lock"`) {
		t.Errorf("the advice omits the cost of the quarantine:\n%s", out)
	}
	if out := sizeOutput(t, flags); strings.Contains(out, "does better") {
		t.Errorf("want no advantage without faults, got:\n%s", out)
	}
}
