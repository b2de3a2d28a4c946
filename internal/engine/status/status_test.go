package status

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/topology"
)

func threeStores(t *testing.T) Evaluator {
	t.Helper()
	set, err := topology.New(topology.Strategy{Stringer: &strings.Builder{}, Met: core.Majority(3).Met}, []topology.Member{{Name: "a"}, {Name: "b"}, {Name: "c"}})
	if err != nil {
		t.Fatal(err)
	}
	return Evaluator{Set: set, MaxTTL: time.Minute, TrustsUnused: true}
}

func TestSummaryReportsHolderAndFailureTolerance(t *testing.T) {
	x, y, failed := Store{Held: true, Owner: "x"}, Store{Held: true, Owner: "y"}, Store{Failed: true}
	reader := func(owner string) Store { return Store{Held: true, Shared: true, Owner: owner} }
	type result struct {
		owner     string
		free      bool
		spare     int
		locksOnly bool
	}
	for name, tc := range map[string]struct {
		states []Store
		want   result
	}{
		"free":           {[]Store{{}, {}, x}, result{free: true, spare: 1}},
		"held":           {[]Store{x, x, failed}, result{owner: "x"}},
		"split":          {[]Store{x, y, {}}, result{spare: 1}},
		"readers":        {[]Store{reader("x"), reader("y"), {}}, result{owner: "readers", spare: 1}},
		"outage":         {[]Store{{}, failed, {Quarantine: true, QuarantineLeft: time.Second}}, result{spare: -1}},
		"no inspection":  {[]Store{{}, failed, {Failed: true, NotInspectable: true}}, result{}},
		"missing values": {[]Store{{}, {LacksValues: true}, failed}, result{free: true, spare: -1, locksOnly: true}},
	} {
		var got result
		got.owner, got.free = threeStores(t).Holder(tc.states)
		if got.spare, got.locksOnly = threeStores(t).Spare(tc.states); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}
