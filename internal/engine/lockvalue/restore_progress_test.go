package lockvalue

import (
	"context"
	"errors"
	"maps"
	"testing"
)

// Each client exits at its first checkpoint, and every second one cannot reach the last of five stores.
func TestShortLivedClientsThatReachDifferentSourcesFinishTheCopy(t *testing.T) {
	f := newFixture()
	far := newFixture().stale
	stores := append(f.Stores, newFixture().stale, far)
	majority := func(has func(int) bool) bool { return len(make(survey, len(stores)).filter(has)) > len(stores)/2 }
	const clients = 100
	for n := range clients {
		far.before = accept
		if n%2 == 1 {
			far.before = refuse
		}
		client := &Set{
			Stores: stores, Quorum: majority, WriteQuorum: func(context.Context) Quorum { return majority },
			ReportLoss: func(_ string, err error) { t.Error(err) },
		}
		err := client.restoreInTurn(t.Context(), always, nil)
		if err == nil && f.target.complete() {
			return
		}
		if !errors.Is(err, errInterrupted) {
			t.Fatal(err)
		}
	}
	t.Errorf("%d clients have copied only %d of %d values", clients, len(f.target.values)-1, fixtureKeys)
}

// The target returns to its state at the first checkpoint, and reports no new epoch.
func TestTargetThatReturnsToAnEarlierCheckpointGetsEveryValue(t *testing.T) {
	f := newFixture()
	const keys = 5 * batchSize
	for n := range keys {
		f.source.values[keyName(n)] = written(2)
	}
	backup, checkpoints := maps.Clone(f.target.values), 0
	afterCheckpoint := func() bool {
		switch checkpoints++; checkpoints {
		case 1:
			backup = maps.Clone(f.target.values)
		case 2:
			f.target.values = backup
		}
		return false
	}
	for range attempts {
		if f.restoreInTurn(t.Context(), afterCheckpoint, nil) == nil {
			break
		}
	}
	missing := 0
	for n := range keys {
		if f.target.values[keyName(n)] != written(2) {
			missing++
		}
	}
	if !f.target.complete() || missing > 0 {
		t.Errorf("complete: %v, with %d values missing", f.target.complete(), missing)
	}
}
