package recovery

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

func TestCeilingIsAboveTheHighestCounter(t *testing.T) {
	for name, tc := range map[string]struct {
		scan    func(s *fakeStore) (int64, error)
		ceiling int64
		notices int
	}{
		"scan succeeds":               {func(*fakeStore) (int64, error) { return 41, nil }, 42, 0},
		"scan fails":                  {func(*fakeStore) (int64, error) { return 0, errDown }, 0, 1},
		"data loss during every scan": {func(s *fakeStore) (int64, error) { s.with(func() { s.step.Base++ }); return 41, nil }, 0, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			s := f.stores[0]
			s.scan = func() (int64, error) { return tc.scan(s) }
			a, err := CeilingReader{Request: f.Request, ScanLimit: time.Second, Report: f.Report}.Read(t.Context(), s)
			if err != nil || a.Step.Ceiling != tc.ceiling || len(f.notices) != tc.notices {
				t.Errorf("%s: ceiling %d, %v, %d notices; want %d and %d notices", name, a.Step.Ceiling, err, len(f.notices), tc.ceiling, tc.notices)
			}
		})
	}
}

func TestNestedSetIsQuarantinedOnlyIfQuorumLostData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		set := &fakeStore{name: "set", rule: f.Set.Rule, members: f.Stores}
		read := func() (core.Response, error) {
			return CeilingReader{Request: f.Request, ScanLimit: time.Second}.Read(t.Context(), set)
		}
		f.stores[0].step.Quarantine = "q"
		if a, err := read(); err != nil || a.Step.Quarantine != "" || a.Step.Step != 5 {
			t.Errorf("one member in quarantine: %+v, %v", a.Step, err)
		}
		f.stores[1].err = errDown
		if a, err := read(); !errors.Is(err, errDown) || a.Outcome != core.Unknown {
			t.Errorf("another member is down: %v, %v, want an unknown outcome", a.Outcome, err)
		}
		f.stores[1].err, f.stores[1].step.Quarantine = nil, "q"
		if a, err := read(); err != nil || a.Step.Quarantine == "" {
			t.Errorf("two members in quarantine: %+v, %v, want a quarantine", a.Step, err)
		}
	})
}
