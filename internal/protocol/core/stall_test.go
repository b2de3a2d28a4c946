package core_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

var errStalled = errors.New("an undecided attempt awaits nothing")

// The search tries every response of each store in every order. Retries stay in flight.
func TestAttemptOnAJointSetAlwaysAwaitsSomething(t *testing.T) {
	outcomes := []core.Outcome{core.Granted, core.Contended, core.Quarantined, core.Mismatch, core.Twin, core.Unknown}
	var visit func(t *testing.T, q *core.Quorum, calls []core.Call, responded core.Mask, path []any)
	visit = func(t *testing.T, q *core.Quorum, calls []core.Call, responded core.Mask, path []any) {
		if q.Stalled() {
			t.Fatalf("%v after these stores and responses: %v", errStalled, path)
		}
		calls = slices.Concat(calls, q.Calls())
		for _, c := range calls {
			if responded.Has(c.Store) || q.Phase() != core.PhaseAcquiring {
				continue
			}
			for _, outcome := range outcomes {
				next := q.Clone()
				next.OnResponse(0, c.Store, c.Seq, core.Response{Outcome: outcome, Token: 1})
				visit(t, next, calls, responded.With(c.Store), append(path, c.Store, outcome))
			}
		}
	}
	for _, old := range []int{1, 3} {
		for _, order := range []core.Order{core.QuorumAtOnce, core.InOrder, core.FirstThenRest, core.AllAtOnce} {
			t.Run(fmt.Sprintf("%d old stores, order %v", old, order), func(t *testing.T) {
				n := old + 2
				oldRule := core.Tabulate(n, func(votes core.Mask) bool { return (votes & core.Full(old)).Len() > old/2 })
				cfg := config(n, 0)
				cfg.Request.Order = order
				cfg.Rule = core.Tabulate(n, func(votes core.Mask) bool { return oldRule.Met(votes) && votes.Len() > n/2 })
				cfg.Bridge = &core.Bridge{Old: oldRule, Joint: cfg.Rule, OldStores: core.Full(old)}
				q := core.NewQuorum(cfg)
				q.Begin(0)
				visit(t, q, nil, 0, nil)
			})
		}
	}
}
