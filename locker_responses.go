package quorum

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/quorumlock/quorum/internal/engine/topology"
	"github.com/quorumlock/quorum/internal/engine/waiters"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// reportRecovery reports that a member has recovered, once it votes. A response does not prove that,
// because a quarantined store serves renewals and releases. A nested set has no quarantine.
func (b *backend) reportRecovery(member int) {
	report := func() {
		b.locker.reports.storeRecovered(b.locker.defaults.clock.Now(), b.set.members[member], &b.health[member])
	}
	if b.set.shape.Members[member].Set != nil {
		report()
		return
	}
	leaf, _ := b.set.shape.Span(member)
	b.quarantine.WhenVoting(leaf, report)
}

// onResponse is called for every store response. It reports store failures and starts the recovery
// of a store that is quarantined or missed a membership change.
func (b *backend) onResponse(member int, err error, nested []Vote) {
	if !b.requested.Load() {
		b.requested.Store(true)
	}
	if l := b.locker; l.reports.Observed() {
		recovering := l.reports.storeResponded(l.defaults.clock.Now(), b.set.members[member], &b.health[member], err)
		if recovering {
			b.reportRecovery(member)
		}
	}
	if err == nil && nested == nil {
		return
	}
	eachLeafVote(b.set.shape, 0, member, Vote{Err: err, Votes: nested}, func(leaf int, v Vote) {
		if OutcomeOf(v.Err) == OutcomeQuarantined {
			b.quarantine.Start(leaf)
		}
	})
	if OutcomeOf(err) == OutcomeMismatch || hasOutcome(nested, OutcomeMismatch) {
		b.catchUp.Start()
		if c := b.locker.change.Load(); c != nil {
			c.Wake()
		}
	}
}

// quarantineMayEnd reports whether a store rejected a request because of a quarantine that might
// end now: one that has elapsed or has not been checked yet.
func (b *backend) quarantineMayEnd(votes []Vote) (may bool) {
	for member, vote := range votes {
		eachLeafVote(b.set.shape, 0, member, vote, func(leaf int, v Vote) {
			if may || v.Outcome != OutcomeQuarantined {
				return
			}
			var refused *RefusedError
			elapsed := errors.As(v.Err, &refused) && refused.Left <= 0
			may = !b.quarantine.Confirmed(leaf) || elapsed
		})
	}
	return may
}

// eachLeafVote visits a member's vote or, if the member is a set, the votes of its leaves. offset
// is the index of the first leaf of set.
func eachLeafVote(set *topology.Set, offset, member int, v Vote, visit func(leaf int, v Vote)) {
	first, _ := set.Span(member)
	inner := set.Members[member].Set
	if inner == nil {
		visit(offset+first, v)
		return
	}
	for i, vote := range v.Votes {
		eachLeafVote(inner, offset+first, i, vote, visit)
	}
}

// watchers lists the stores of a set, nested ones included, that report changes of a key.
func watchers(set *CombinedStore, r Request) (all []waiters.Watcher) {
	for i, m := range set.members {
		for _, s := range leavesOf(m) {
			if w, ok := As[Watcher](s); ok && s.Limits().Watches {
				all = append(all, waiters.Watcher{Name: s.Name(), Store: i, Watch: watchFunc(w, r, implements[notificationChecker](s))})
			}
		}
	}
	return all
}

// watchFunc adapts a store's Watch method. r is the request template.
//
// A notificationChecker sends WakeChanged before WakeStarted to say that its notifications do not arrive. A queued waiter
// would keep waiting to be notified of its turn, so it gets WakeEnded instead, which makes it poll. The watch continues.
func watchFunc(s Watcher, r Request, checksNotifications bool) func(context.Context, string, func(waiters.Event)) error {
	return func(ctx context.Context, key string, notify func(waiters.Event)) error {
		r := r
		r.Key = key
		var started atomic.Bool
		return s.Watch(ctx, r, func(w Wake) {
			kind := core.WakeKind(w.Kind)
			if w.Kind == WakeStarted {
				started.Store(true)
			} else if w.Kind == WakeChanged && checksNotifications && !started.Load() {
				kind = core.WakeEnded
			}
			notify(waiters.Event{Wake: core.Wake{Kind: kind, Counter: w.Counter, After: w.After}, Digest: w.Owner})
		})
	}
}
