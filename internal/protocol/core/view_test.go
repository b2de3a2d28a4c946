package core_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// readerWithLateGrant returns a shared lease with the token 7, after the last of its three stores has
// granted a vote with lateToken.
func readerWithLateGrant(lateToken int64) *core.Quorum {
	cfg := config(3, 0)
	cfg.Request.Mode, cfg.Request.Order = core.Shared, core.AllAtOnce
	q := core.NewQuorum(cfg)
	q.Begin(0)
	tokens := []int64{7, 7, lateToken}
	for _, c := range q.Calls() {
		q.OnResponse(at(ms), c.Store, c.Seq, core.Response{Outcome: core.Granted, Token: tokens[c.Store], Mode: core.Shared})
	}
	return q
}

func TestViewShowsTheModeOfAGrantThatDoesNotCount(t *testing.T) {
	q := readerWithLateGrant(8)
	if q.Phase() != core.PhaseHeld || q.Votes().Has(2) {
		t.Fatalf("phase %v with the votes %b, want held without store 2", q.Phase(), q.Votes())
	}
	if v := q.View(2); v.Outcome != core.Granted || v.Mode != core.Shared || v.Token != 0 {
		t.Errorf("view %+v, want a shared grant without a token", v)
	}
}

func TestViewKeepsTheModeAfterARelease(t *testing.T) {
	q := readerWithLateGrant(7)
	q.Release(at(2 * ms))
	for _, c := range q.Calls() {
		q.OnResponse(at(3*ms), c.Store, c.Seq, core.Response{Outcome: core.Granted})
	}
	for i := range 3 {
		if v := q.View(i); !v.Released || v.Mode != core.Shared {
			t.Errorf("view %+v of store %d, want a released shared vote", v, i)
		}
	}
}
