package core_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// A missing vote indicates a lost lease only in the response to the first release of a held lease,
// not in the rollback of an earlier attempt or in a retry.
func TestOnlyTheFirstReleaseDetectsALoss(t *testing.T) {
	q := core.NewQuorum(core.Config{
		Rule: core.Majority(1), Ranking: core.RankingOf(0), AttemptTimeout: 10 * time.Second, CallLimit: time.Second, ReleaseLimit: 5 * time.Second,
		Request: core.Request{Key: "k", TTL: 10 * time.Second, MaxTTL: time.Minute, Owner: core.Owner{ID: core.ID{1}}},
	})
	now := clock.Instant(time.Hour)
	response := func(verb core.Verb, a core.Response) {
		t.Helper()
		calls := q.Calls()
		if len(calls) != 1 || calls[0].Req.Verb != verb {
			t.Fatalf("calls %+v, want one %v", calls, verb)
		}
		now = now.Add(time.Millisecond)
		q.OnResponse(now, 0, calls[0].Seq, a)
	}
	q.Begin(now)
	response(core.Acquire, core.Response{Outcome: core.Unknown})
	response(core.Release, core.Response{Outcome: core.NotHeld})
	q.Begin(now)
	response(core.Acquire, core.Response{Outcome: core.Granted, Token: 1, TTL: 10 * time.Second})
	if q.Phase() != core.PhaseHeld {
		t.Fatalf("phase %v, want held", q.Phase())
	}
	q.Release(now)
	response(core.Release, core.Response{Outcome: core.Unknown})
	if q.LostBeforeRelease() {
		t.Error("the rollback of an earlier attempt was reported as a lost lease")
	}
	q.Release(now)
	response(core.Release, core.Response{Outcome: core.NotHeld})
	if q.LostBeforeRelease() {
		t.Error("a retried release was reported as a lost lease")
	}
}
