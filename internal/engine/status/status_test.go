package status

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/engine/topology"
	"github.com/quorumlock/quorum/internal/protocol/core"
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

// record is a quarantined store. It is empty unless it has a reading.
type record struct{ reading *core.Response }

func (record) Name() string               { return "store" }
func (record) Outcome(error) core.Outcome { return core.Granted }
func (record) HasRecord() bool            { return true }
func (record) HasSets() bool              { return true }

func (r record) ReadStep(context.Context, core.Request) (core.Response, error) {
	if r.reading == nil {
		return core.Response{}, errors.New("ReadStep bound an empty store to the set")
	}
	return *r.reading, nil
}

func (r record) ReadSets(context.Context, core.Request) (a core.Response, _ error) {
	if r.reading != nil {
		a.Sets = core.FingerprintsOf(1)
	}
	return a, nil
}

func TestRemainingQuarantine(t *testing.T) {
	q, unused := Store{Quarantine: true}, Store{Quarantine: true, Unused: true}
	running := &core.Response{Left: time.Second, Step: core.StepReading{Quarantine: "q"}}
	elapsed := &core.Response{Step: core.StepReading{Quarantine: "q", Over: true, Overdue: 10 * time.Second}}
	for name, tc := range map[string]struct {
		states  []Store
		reading *core.Response
		want    time.Duration
	}{
		"running":                    {[]Store{q, {}, {}}, running, time.Second},
		"elapsed":                    {[]Store{q, {}, {}}, elapsed, 0},
		"waiting for a failed store": {[]Store{q, {}, {Failed: true}}, elapsed, 50 * time.Second},
		"empty":                      {[]Store{q, q, q}, nil, time.Minute},
		"provably unused":            {[]Store{unused, unused, {Failed: true}}, nil, 0},
	} {
		store := func(int) RecordReader { return record{tc.reading} }
		errs := threeStores(t).ReadQuarantines(t.Context(), core.Request{Limit: time.Hour}, store, tc.states)
		if got := tc.states[0].QuarantineLeft; len(errs) > 0 || got != tc.want {
			t.Errorf("%s: %v left, errors %v; want %v", name, got, errs, tc.want)
		}
	}
}
