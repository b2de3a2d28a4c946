package membership

import (
	"context"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/driver"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file adds the requests that a membership change needs but its state machine, [core.SetChange], does not know. For
// example, the machine surveys which sets a store serves. The transport then also reads the store's retirement record, a
// lock value that says that a set is out of use, and returns both as one response. If the change is being abandoned, it
// also reads the store's quarantine, because data loss may have erased the signs of progress.

// changeTransport also wraps each Raise, which lifts a store's tokens. A raise normally follows data loss, and so marks
// the store's values as incomplete. A change loses no data, so the transport keeps them marked as complete.
type changeTransport struct {
	driver.Transport
	stores   *Stores
	replicas *lockvalue.Set
	clock    clock.Clock
	abandons bool // the run abandons the change

	quarantine time.Duration // the shortest that a client of either set starts
}

// Send implements [driver.Transport].
func (t changeTransport) Send(ctx context.Context, store int, r core.Request) (reply driver.Reply) {
	begin := time.Now()
	send := func() { reply = t.Transport.Send(ctx, store, r) }
	if r.Verb == core.Raise {
		inNewSet := func() lockvalue.Store { return t.stores.valuesInNewSet(ctx, store) }
		t.replicas.KeepComplete(ctx, store, t.clock, t.quarantine, 2*t.stores.Request.Limit, send, inNewSet)
		return reply
	}
	send()
	if r.Verb == core.ReadSets && reply.Err == nil {
		sets := reply.Response.Sets
		reply.Response.Retired = t.stores.hasRetirementRecord(ctx, t.stores.Servers[store], sets, begin) ||
			t.stores.isRetiredElsewhere(ctx, store, sets, begin)
		if t.abandons {
			return t.addQuarantine(ctx, store, r, reply)
		}
	}
	return reply
}

// addQuarantine adds a store's quarantine to its response to a survey. It skips a store that serves
// neither the old nor the joint set, because a request would be rejected or would bind an empty store.
func (t changeTransport) addQuarantine(ctx context.Context, store int, r core.Request, reply driver.Reply) driver.Reply {
	sets := reply.Response.Sets
	r.Verb = core.ReadStep
	if !sets.Has(r.Set) { // the store does not serve the set of the survey, so try the old one
		r.Set = t.stores.Change.From
	}
	if !sets.Has(r.Set) {
		return reply
	}
	step := t.Transport.Send(ctx, store, r)
	switch {
	case step.Response.Outcome == core.Mismatch: // its shards disagree, so assume that it has lost data
		reply.Response.Step.Quarantine = "unknown"
	case step.Err != nil:
		return step
	default:
		reply.Response.Step = step.Response.Step
	}
	return reply
}
