package membership

import (
	"context"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/driver"
	"github.com/quorumlock/quorum/internal/engine/replica"
)

// changeTransport adds the records of retired sets to a survey, and the quarantines to that of an
// abandon. It also keeps a store's values complete while a change raises its fencing tokens.
type changeTransport struct {
	driver.Transport
	stores   *Stores
	replicas *replica.Set
	clock    clock.Clock
	abandons bool

	quarantine time.Duration // the shortest that a client of either set starts
}

// Send implements [driver.Transport].
func (t changeTransport) Send(ctx context.Context, store int, r *core.Request) (reply driver.Reply) {
	begin := time.Now()
	send := func() { reply = t.Transport.Send(ctx, store, r) }
	if r.Verb == core.Raise {
		t.replicas.KeepComplete(ctx, store, t.clock, t.quarantine, send, func() replica.Store { return t.stores.inNewSet(ctx, store) })
		return reply
	}
	send()
	if r.Verb == core.ReadSets && reply.Err == nil {
		sets := reply.Response.Sets
		reply.Response.Retired = t.stores.hasRecord(ctx, t.stores.Servers[store], sets, begin) || t.stores.isLeftover(ctx, store, sets, begin)
		if t.abandons {
			return t.addQuarantine(ctx, store, *r, reply)
		}
	}
	return reply
}

// addQuarantine adds a store's quarantine to its response to a survey. It skips a store that serves
// neither the old nor the joint set, because a request would be rejected or would bind an empty store.
func (t changeTransport) addQuarantine(ctx context.Context, store int, r core.Request, reply driver.Reply) driver.Reply {
	sets := reply.Response.Sets
	r.Verb = core.ReadStep
	if !sets.Has(r.Set) {
		r.Set = t.stores.Sets.From
	}
	if !sets.Has(r.Set) {
		return reply
	}
	step := t.Transport.Send(ctx, store, &r)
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
