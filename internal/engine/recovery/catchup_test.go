package recovery

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

func TestCatchUpMovesALaggingStoreOnlyAfterAChange(t *testing.T) {
	const set, old, retired = 7, 3, 4
	for name, tc := range map[string]struct{ first, others, want core.Fingerprints }{
		"the store missed a change":        {core.FingerprintsOf(old), core.FingerprintsOf(set, ^uint64(set)), core.FingerprintsOf(set)},
		"the store belongs to another set": {core.FingerprintsOf(old), core.FingerprintsOf(set), core.FingerprintsOf(old)},
		"the store serves a retired set":   {core.FingerprintsOf(retired), core.FingerprintsOf(set), core.FingerprintsOf(set)},
		"the next change has begun":        {core.FingerprintsOf(retired), core.FingerprintsOf(set, 9), core.FingerprintsOf(retired)},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.stores[0].sets, f.stores[1].sets, f.stores[2].sets = tc.first, tc.others, tc.others
			c := CatchUp{Client: f.Client, IsRetired: func(_ context.Context, _ int, set uint64) bool { return set == retired }}
			defer c.Close()
			c.Start()
			synctest.Wait()
			if got := f.stores[0].sets; got != tc.want {
				t.Errorf("%s: it serves %v, want %v", name, got, tc.want)
			}
		})
	}
}
