package scenario

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
)

func mustShow(t *testing.T, f *File) *sim.Report {
	t.Helper()
	r, err := f.Show(Range{})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestWorkloadWithoutASeedIsShownWithTheDefaultSeed(t *testing.T) {
	t.Parallel()
	for _, workload := range []string{"workload: {think: 1s, hold: 1s}\n", ""} {
		text := "clients: 2\nduration: 2s\nstrategy: consensus\n" + workload
		r := mustShow(t, mustParse(t, text, false))
		if r.Acquired == 0 || r.Acquired > 20 || traceText(t, r) != traceText(t, mustShow(t, mustParse(t, text+"seed: 1", false))) {
			t.Errorf("%q: want the few acquisitions of seed 1:\n%v", workload, r)
		}
	}
}

func TestLongRunIsShownOnlyInPart(t *testing.T) {
	t.Parallel()
	f := mustParse(t, "stores: 3\nclients: 5\nduration: 24h\nworkload: {think: 1s, hold: 1s}", false)
	r, err := f.Show(Range{})
	if err == nil || !strings.Contains(err.Error(), "--from and --to") || len(r.Trace.Events) > 2*maxDrawn {
		t.Errorf("the whole run has %d events and the error %v, want an early rejection", len(r.Trace.Events), err)
	}
	r, err = f.Show(Range{From: time.Minute, To: 2 * time.Minute})
	if n := len(r.Trace.Events); err != nil || n > 2*maxDrawn || r.Trace.Events[n-1].At < 2*time.Minute || len(r.Violations) > 0 {
		t.Errorf("one minute has %d events, the violations %v and the error %v", n, r.Violations, err)
	}
}
