package core_test

import (
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// scriptedChange is a run of a change between two disjoint sets of three stores, whose responses the
// test chooses.
type scriptedChange struct {
	*core.SetChange
	sets [6]core.Fingerprints
}

func startScripted(until core.ChangeStage, nonce uint32, all core.Fingerprints) *scriptedChange {
	cfg := transitions[1].config(until, 0)
	cfg.Nonce = nonce
	c := &scriptedChange{SetChange: core.NewSetChange(cfg), sets: [6]core.Fingerprints(slices.Repeat([]core.Fingerprints{all}, 6))}
	c.Start(0)
	return c
}

// nextUpdate responds to surveys until the run updates the store, and returns the requested sets. That
// update fails, and those of other stores succeed.
func (c *scriptedChange) nextUpdate(t *testing.T, store int) (sets core.Fingerprints) {
	t.Helper()
	for sets.IsEmpty() {
		if work, stores := c.Work(); work != core.WorkNone {
			c.WorkDone(0, stores)
		}
		calls := c.Calls()
		if len(calls) == 0 {
			t.Fatalf("store %d is not updated; the stores serve %v", store, c.sets)
		}
		for _, call := range calls {
			a := core.Response{Outcome: core.Granted, Sets: c.sets[call.Store]}
			if call.Req.Verb == core.Serve && call.Store == store {
				sets, a = call.Req.Serve.To, core.Response{Outcome: core.Unknown}
			} else if call.Req.Verb == core.Serve {
				c.sets[call.Store] = call.Req.Serve.To
			}
			c.OnResponse(0, call.Store, call.Seq, a)
		}
	}
	return sets
}

// A request whose outcome is unknown may still arrive, so its nonce must never be used again.
func TestEachStampRequestHasANewNonce(t *testing.T) {
	seen := map[core.Fingerprints]bool{}
	for _, nonce := range []uint32{0, 1000} {
		c := startScripted(core.ChangeOld, nonce, core.FingerprintsOf(joint))
		for range 2 {
			sets := c.nextUpdate(t, 0)
			if seen[sets] || sets.Len() != 2 || sets.Has(from) || sets.Committed() {
				t.Errorf("the abandon requested %v after %v, want a new stamp", sets, seen)
			}
			seen[sets] = true
		}
	}
}

// A single survey may read the opened stores in one run of a change, and the stamp in a later one.
func TestLateStoreIsOpenedOnlyAfterTwoSurveysHaveShownItsStamp(t *testing.T) {
	c := startScripted(core.ChangeDone, 1000, core.FingerprintsOf(joint, to))
	c.sets[5] = stampOfLateStore(t)
	if sets := c.nextUpdate(t, 5); sets != c.sets[5] {
		t.Errorf("after one survey, the store is asked to serve %v, want its stamp %v", sets, c.sets[5])
	}
	if sets := c.nextUpdate(t, 5); !sets.Has(to) {
		t.Errorf("after two surveys, the store is asked to serve %v, want the new set", sets)
	}
}

// stampOfLateStore returns the first update of a store that has missed the opening.
func stampOfLateStore(t *testing.T) core.Fingerprints {
	c := startScripted(core.ChangeDone, 0, core.FingerprintsOf(joint, to))
	c.sets[5] = core.FingerprintsOf(joint)
	sets := c.nextUpdate(t, 5)
	if !sets.Committed() {
		t.Fatalf("the store is asked to serve %v, want a committed stamp", sets)
	}
	return sets
}

func TestJointClientUpdatesALateStoreUntilAStampIsCommitted(t *testing.T) {
	uncommitted := startScripted(core.ChangeOld, 0, core.FingerprintsOf(joint)).nextUpdate(t, 0)
	for stamped, want := range map[core.Fingerprints]core.Fingerprints{uncommitted: core.FingerprintsOf(from, joint), stampOfLateStore(t): {}} {
		members := []core.SetsResponse{{Responded: true, Sets: core.FingerprintsOf(from)}, {Responded: true, Sets: stamped}, {Responded: true, Sets: stamped}}
		majority := func(s core.Mask) bool { return s.Len() >= 2 }
		if got := core.CatchUp(majority, joint, from, members, members, 0)[0].To; got != want {
			t.Errorf("while the others serve %v, the late store gets %v, want %v", stamped, got, want)
		}
	}
}

func TestDivergedShardIsUpdatedOnlyIfThatIsSafe(t *testing.T) {
	stamp := func(bits uint64) core.Fingerprints { return core.FingerprintsOf(joint, joint^0x55555555<<32^bits) } // odd ones are committed
	joining, joined, opened := core.FingerprintsOf(from, joint), core.FingerprintsOf(joint), core.FingerprintsOf(joint, to)
	for name, c := range map[string]struct {
		from, to, shard core.Fingerprints
		want            core.ShardAction
	}{
		"lost its data":                          {joining, joined, core.Fingerprints{}, core.ShardUpdate},
		"one stage ahead of a join":              {core.FingerprintsOf(from), joined, joining, core.ShardUpdate},
		"one step into an abandon":               {stamp(2), core.FingerprintsOf(from, ^uint64(from)), joining, core.ShardUpdate},
		"joined before an abandon":               {joining, core.FingerprintsOf(from), joined, core.ShardReject},
		"committed before an abandon":            {stamp(2), joining, stamp(3), core.ShardReject},
		"stamped by another attempt":             {joined, stamp(2), stamp(4), core.ShardUpdate},
		"committed before the stamp":             {joined, stamp(2), stamp(5), core.ShardKeep},
		"restored before the stamp":              {joined, stamp(2), joining, core.ShardKeep},
		"committed by another attempt":           {stamp(2), stamp(3), stamp(5), core.ShardReject},
		"committed before a renewal":             {stamp(2), stamp(4), stamp(7), core.ShardUpdate},
		"stamped before the first lost its data": {core.Fingerprints{}, joined, stamp(2), core.ShardUpdate},
		"restored before the commit":             {stamp(2), stamp(3), joining, core.ShardReject},
		"joined again before the commit":         {stamp(2), stamp(3), joined, core.ShardReject},
		"restored before a direct commit":        {joined, stamp(3), joining, core.ShardReject},
		"unstamped before the opening":           {stamp(3), opened, joined, core.ShardReject},
		"restored before a renewal":              {stamp(2), stamp(4), joining, core.ShardUpdate},
		"abandoned before a renewal":             {stamp(3), stamp(5), core.FingerprintsOf(from), core.ShardUpdate},
		"opened before a renewal":                {stamp(3), stamp(5), opened, core.ShardUpdate},
		"renewed during the opening":             {opened, core.FingerprintsOf(to), stamp(5), core.ShardUpdate},
	} {
		if got := (core.ServeRequest{From: c.from, To: c.to}).ForShard(c.shard); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}
