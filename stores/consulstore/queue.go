package consulstore

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
	"github.com/quorumlock/quorum/internal/storekit/waitlist"
)

// The queue of a lock is a single value, which every update compares. One key per waiter
// would avoid conflicts, but Consul keeps a tombstone of each deleted key for 15 minutes and
// scans them on every read of the directory, so a busy lock would keep getting slower. Waiters
// join a long queue through a fixed number of keys instead; see [inboxEntry].
//
// Urgent requests do not depend on comparing the queue, so joining waiters cannot starve them:
//
//   - An extension neither compares nor writes it.
//   - A waiter that is granted the lock leaves its entry in the queue. The entry is ignored
//     while the vote exists, and while the counter names the waiter as served last.
//   - A release can delete the vote first, which wakes the first waiter, and update the queue
//     in a second transaction.
//
// As a result, a delayed request of an older attempt may be granted out of turn. The owner's
// next request gives up that vote.
//
// No session holds the queue. The last waiter deletes it, and the entries of dead waiters are
// removed by the next request for the lock or by [Store.Clean].

// waits reports whether the owner of the call waits in the queue.
func (c *call) waits() bool { return c.Verb == request.Acquire && request.Queued(c.Request) }

// busyFront is the number of waiters at the front of a long queue that a retrying call does not
// overtake. Joining among them requires rewriting the queue, which conflicts with almost every
// handover and could revoke another waiter's turn.
const busyFront = 6

// noteArrival chooses the ticket of a call that needs one. It is higher than the tickets of the
// waiters that the call first read. After a conflict the waiter keeps its place, unless that place
// is among the first busyFront waiters.
func (c *call) noteArrival(snap *snapshot, now model.Time) {
	if !c.waits() || c.Request.Ticket != 0 {
		return
	}
	own := core.ID(c.Request.Owner.ID)
	switch queue := snap.queue; {
	case c.conflicts == 0:
		c.arrival = max(now, model.Time(queue.Last(own)+1))
	case len(queue) >= busyFront && !queue.Has(own) && snap.hasAnchor(queue[:busyFront]):
		c.arrival = max(c.arrival, model.Time(queue[busyFront-1].Ticket+1))
	}
}

// Ticket implements [modelstore.Ticketer].
func (c *call) Ticket() int64 { return int64(c.arrival) }

// served returns a function that reports whether an owner's queue entry is obsolete, because the
// owner holds the lock or was the last to be granted it.
func served(count countValue, votes []model.Vote) func([16]byte) bool {
	last := modelstore.ParseID(count.Served)
	return func(id [16]byte) bool {
		return (count.Served != "" && id == last) || slices.ContainsFunc(votes, func(v model.Vote) bool { return v.Owner.ID == id })
	}
}

// planQueue writes the queue if it changed, and otherwise compares it if the decision depends on
// it. voteEnds indicates that the call deletes a vote, and onlyQueue that it has nothing else to write.
func (c *call) planQueue(p *plan, dir string, rec *model.Record, state *model.KeyState, voteEnds, onlyQueue bool) (ops api.TxnOps) {
	own, before := core.ID(c.Request.Owner.ID), p.before.queue
	switch {
	case c.Verb == request.Extend:
		return nil
	case c.Verb == request.Release && voteEnds && !c.state.handsOver():
		p.readsQueue = true
		return api.TxnOps{c.op(api.KVGetTree, dir+queuePart)}
	case c.waits() && p.own != nil && before.Has(own):
		p.after.count.Served = modelstore.HexID(own)
		if c.Request.Mode == quorum.ModeExclusive {
			p.readsQueue = true // for the release
			return api.TxnOps{c.op(api.KVGetTree, dir+queuePart)}
		}
	}
	var ask *waitlist.Request
	if c.waits() {
		ask = &waitlist.Request{Owner: core.Owner{ID: own, Attempt: c.Request.Owner.Attempt}, Keep: c.Request.Keep, Client: c.clientID}
	}
	after := before.After(rec, state, ask)
	after.Refresh(before, p.before.ages)
	if onlyQueue && c.fitsInbox(p, state.Votes, after) {
		if c.inboxWake.value == "" {
			if ops := c.planInbox(p, dir, after); ops != nil {
				return ops
			}
		} else if p.before.queue.Has(own) && c.inboxWake.value == wakeValues(after)[c.clientID] {
			return nil // the entry that this call wrote can stay in the inbox
		}
	}
	if after.Has(own) && p.before.count.Served == modelstore.HexID(own) {
		p.after.count.Served = ""
	}
	wakes := c.planWakes(p.before, after) // may revoke turns in after
	count := p.after.count
	if c.waits() || c.Verb == request.Release { // these remove the entry of the waiter served last
		count.Served = ""
	}
	p.queueChanged = !slices.Equal(after, before.Without(served(count, state.Votes))) ||
		slices.ContainsFunc(p.before.inbox, func(e inboxEntry) bool { return e.obsolete || e.Owner.ID == own })
	op := c.op(api.KVCAS, dir+queuePart)
	op.KV.Index = p.before.queueIndex
	if p.queueChanged {
		if len(after) > 0 {
			// The flags make the write count even if only the inbox changes.
			op.KV.Value, op.KV.Flags = []byte(after.String()), p.before.queueIndex
		} else {
			op.KV.Verb = api.KVDeleteCAS
			p.after.queueIndex = 0
		}
		p.after.queue, p.after.inbox = after, nil
		return slices.Concat(api.TxnOps{op}, c.emptyInbox(dir, p.before), wakes)
	}
	switch {
	case c.Request.Kind == quorum.KindRepair || (before.Has(own) && !after.Has(own)): // it was granted its turn
		return nil
	case p.before.queueIndex > 0:
		op.KV.Verb = api.KVCheckIndex
	default:
		op.KV.Verb = api.KVCheckNotExists
	}
	return api.TxnOps{op}
}

// updateQueue is the second half of a release. It removes the holder's queue entry and wakes the
// waiters whose place changed. If it fails, the next waiter finds out by polling once the
// preceding turn has expired. took is the duration of the first half, because both share one call
// timeout.
func (s *Store) updateQueue(ctx context.Context, r quorum.Request, left *snapshot, took time.Duration) {
	if r.Limit > 0 {
		r.Limit = r.Limit*3/4 - took
		if r.Limit <= 0 {
			return
		}
	}
	r.Entomb = false
	c := s.newCall(request.Release, &r)
	c.afterRelease = left
	_ = c.decider(ctx).Release(ctx, r)
}
