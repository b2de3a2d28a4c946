package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/internal/engine/recovery"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file performs the steps of a membership change that its state machine, [core.SetChange], leaves to the caller. For
// example, when {a, b, c} becomes {c, d, e}:
//
//   - WorkInit: d and e are empty, so they are in quarantine as if they had lost data. They are allowed to vote, and
//     receive the lock values, because clients of the joint set need a quorum of both sets.
//   - WorkCopy: once clients of the old set can no longer write, the values are copied again, to a quorum of the new set.
//   - WorkReadmit: if c missed the change until the new set was open, it joins through a new quarantine.
//   - WorkRetire: the stores record that the old and the joint set are out of use.
//
// Only a failed copy can stop the change, because the new set would lack values.

// work is one piece of [core.ChangeWork].
type work struct {
	kind      core.ChangeWork
	stores    core.Mask           // the stores that it concerns
	usable    core.Mask           // the stores that responded to the last survey and can be updated; the others may hang
	responses []core.SetsResponse // the sets that each store served in that survey
}

// perform does the work and returns the stores for which it succeeded. An error means that the
// change cannot continue without it.
func (c *change) perform(ctx context.Context, w work) (core.Mask, error) {
	switch w.kind {
	case core.WorkInit:
		return c.initAdded(ctx, w), nil
	case core.WorkCopy:
		if err := c.valuesForCopy(w).Transfer(ctx, c.oldQuorum, c.newQuorum, c.new.Has); err != nil {
			return 0, fmt.Errorf("the new set was not opened because copying the lock values failed (repeat this step): %w", err)
		}
		return w.stores, nil
	case core.WorkReadmit:
		readmit := func(i int) bool {
			return w.stores.Has(i) && c.Recovery.Readmit(ctx, c.Recovery.Stores[i], w.responses[i].Sets) == nil
		}
		return core.MaskWhere(len(c.Recovery.Stores), readmit), nil
	}
	c.retire(ctx, w)
	return w.stores, nil
}

// initAdded ends the quarantines of the added stores, so that joint clients need not wait for MaxTTL,
// and returns the stores that vote. It also copies the lock values to them from an old quorum, because
// joint clients need a quorum of the new set to have the values too.
//
// An added store may also be in quarantine because it has lost votes, and ending that early is safe only before the new
// set is open. Those votes then belong to joint clients, whose locks the old stores still protect. They expire before the
// opening, which waits until an old quorum has rejected the old set for MaxTTL. initAdded therefore reads the
// quarantines, then checks that an old quorum still serves the old set, and ends only the quarantines that it read.
func (c *change) initAdded(ctx context.Context, w work) (voting core.Mask) {
	added := *c.Recovery
	added.Stores = pick(c.Recovery.Stores, w.stores)
	endQuarantines := added.PrepareInit(ctx)
	oldServed := func(responses []core.SetsResponse) bool {
		return c.Stores.Change.Old.Met(core.Serving(responses, c.From.Fingerprint))
	}
	if !oldServed(c.Stores.read(ctx, c.old&w.usable, oldServed)) {
		return 0
	}
	errs := added.Apply(ctx, nil, endQuarantines)
	for n, store := range slices.Collect(w.stores.All()) {
		if errs[n] == nil {
			voting = voting.With(store)
		}
	}

	worker := lockvalue.NewWorker(c.valuesForInit(w))
	defer worker.Close(ctx)
	_ = worker.Restore(ctx) // locks do not depend on it, and clients resume it
	return voting
}

// recordAttempts is how often a record is sent to a store.
const recordAttempts = 2

// retire records the sets that the change has retired. Records only help clients and stores to catch
// up, so the change continues without them.
func (c *change) retire(ctx context.Context, w work) {
	set, retired := c.To.Fingerprint, []core.Fingerprint{c.From.Fingerprint, c.Joint.Fingerprint}
	if c.Until == core.ChangeOld {
		set, retired = c.From.Fingerprint, []core.Fingerprint{core.Abandoned(c.Joint.Fingerprint)}
	}
	write := func(ctx context.Context, s Server) (_ struct{}, err error) {
		for range recordAttempts {
			if err = lockvalue.Retire(ctx, c.Stores.valuesAs(s, set, 0), retired); err == nil {
				break
			}
		}
		return struct{}{}, err
	}
	servers := pick(c.Stores.Servers, w.stores)
	replies := fanout.All(ctx, c.Recovery.SlowLimit, servers, write)
	recorded := func(r fanout.Reply[struct{}]) bool { return r.Err == nil || errors.Is(r.Err, lockvalue.ErrUnsupported) }
	allFailed := len(replies) > 0 && !slices.ContainsFunc(replies, recorded)
	if allFailed && c.Until != core.ChangeOld && ctx.Err() == nil {
		c.Report(recovery.Notice{Kind: recovery.Advice, Store: servers[0].Name(), Err: fmt.Errorf(
			"no store recorded that the new set is open, so clients that miss the change need the old servers; repeat the last step: store %q: %w",
			servers[0].Name(), replies[0].Err)})
	}
}

// valuesForInit returns the lock values for WorkInit. The old stores do not accept the joint set yet, so they are
// addressed as the old set, and their quarantines are left to its clients. Only an old quorum can have
// acknowledged a write.
func (c *change) valuesForInit(w work) *lockvalue.Set {
	stores := slices.Clone(c.Replicas.Stores)
	for i := range stores {
		if stores[i] != nil && (c.old & w.usable).Has(i) {
			stores[i] = c.Stores.valuesAs(c.Stores.Servers[i], c.From.Fingerprint, c.Recovery.SlowLimit)
		}
	}
	writeQuorum := func(context.Context) lockvalue.Quorum { return c.oldQuorum }
	return c.newValueSet(stores, w.usable, writeQuorum, func(context.Context) {})
}

// valuesForCopy returns the lock values for WorkCopy. A concurrent run may open the new set during the copy,
// so the quorums that may have acknowledged a write are derived from a new reading each time.
func (c *change) valuesForCopy(w work) *lockvalue.Set {
	writeQuorum := func(ctx context.Context) lockvalue.Quorum {
		awaitAll := func([]core.SetsResponse) bool { return false }
		return WriteQuorum(c.From, c.To, c.Joint.Set, c.Stores.read(ctx, w.usable, awaitAll))
	}
	set := c.newValueSet(c.Replicas.Stores, w.usable, writeQuorum, c.Replicas.EndQuarantines)
	set.Verify = c.Replicas.Verify
	return set
}

// newValueSet returns the joint set's lock values in the given stores, which are nil if they keep no values.
func (c *change) newValueSet(
	stores []lockvalue.Store, usable core.Mask, writeQuorum func(context.Context) lockvalue.Quorum, endQuarantines func(context.Context),
) *lockvalue.Set {
	joint := c.Replicas
	set := &lockvalue.Set{
		Quorum: joint.Quorum, MaxTTL: joint.MaxTTL, ReportLoss: joint.ReportLoss, CheckDurable: joint.CheckDurable,
		WriteQuorum: writeQuorum, EndQuarantines: endQuarantines,
	}
	for i, store := range stores {
		if store != nil && !usable.Has(i) {
			store = &skippedOnce{Store: store}
		}
		set.Stores = append(set.Stores, store)
	}
	return set
}

// skippedOnce wraps a store that may hang, so that it does not delay a copy that can do without it. A copy begins
// by calling Epoch on every store, and skips those that fail, so the first call fails immediately. If the other
// stores do not suffice, the copy starts over. It must then wait for this store, so later calls reach it.
type skippedOnce struct {
	lockvalue.Store
	skipped atomic.Bool
}

func (s *skippedOnce) Epoch(ctx context.Context) (lockvalue.Epoch, error) {
	if s.skipped.Swap(true) {
		return s.Store.Epoch(ctx)
	}
	return lockvalue.Epoch{}, errors.New("it did not respond when the stage was read")
}

// pick returns the elements whose indexes are in stores.
func pick[S any](all []S, stores core.Mask) (picked []S) {
	for i := range stores.All() {
		picked = append(picked, all[i])
	}
	return picked
}
