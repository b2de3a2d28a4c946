package status

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/core"
)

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
		a.Sets = core.SetsOf(1)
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
