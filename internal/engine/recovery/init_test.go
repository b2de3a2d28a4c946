package recovery

import (
	"errors"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

func TestSetIsNewOnlyWithoutEvidenceOfUse(t *testing.T) {
	for name, tc := range map[string]struct {
		edit        func(*fakeStore)
		isNew, used bool
	}{
		"empty":                   {func(*fakeStore) {}, true, false},
		"votes":                   {func(s *fakeStore) { s.step.Quarantine = "" }, false, true},
		"restarted with its data": {func(s *fakeStore) { s.step.Step = 3 }, false, true},
		"serves another set":      {func(s *fakeStore) { s.err = errMismatch }, false, true},
		"down":                    {func(s *fakeStore) { s.err = errDown }, false, false},
	} {
		f := newFixture(t)
		for _, s := range f.stores {
			s.step = core.StepReading{Quarantine: "q"}
		}
		tc.edit(f.stores[1])
		if s := f.Survey(t.Context()); s.IsNew() != tc.isNew || slices.Equal(s.Used, []string{"b"}) != tc.used {
			t.Errorf("%s: IsNew() = %v, Used = %v", name, s.IsNew(), s.Used)
		}
	}
}

func TestInitRaisesNamedStoresAboveHighestToken(t *testing.T) {
	f := newFixture(t)
	for _, s := range f.stores[:2] {
		s.step = core.StepReading{Quarantine: "q", Clock: 1}
	}
	if err := errors.Join(f.Apply(t.Context(), []string{"a", "c"}, f.PrepareInit(t.Context()))...); err != nil {
		t.Fatal(err)
	}
	want := []core.RaiseRequest{{Quarantine: "q", Fresh: true, Ceiling: f.stores[2].step.Bound()}}
	if !slices.Equal(f.stores[0].raised, want) || len(f.stores[1].raised)+len(f.stores[2].raised) > 0 {
		t.Errorf("orders = %+v, %+v, %+v; want only %+v for the first store", f.stores[0].raised, f.stores[1].raised, f.stores[2].raised, want)
	}
}

func TestQuarantineIsNotRestarted(t *testing.T) {
	f := newFixture(t)
	for range 2 {
		if err := f.Quarantine(t.Context(), f.stores[0]); err != nil {
			t.Fatal(err)
		}
	}
	if got := f.stores[0].raised; len(got) != 1 || !got[0].Forgotten {
		t.Errorf("orders = %+v, want one that starts a quarantine", got)
	}
}
