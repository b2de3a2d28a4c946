package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/fanout"
	"github.com/quorumlock/quorum/internal/replica"
)

// work is one piece of [core.ChangeWork].
type work struct {
	kind       core.ChangeWork
	stores     core.Set      // the stores that it concerns
	responsive core.Set      // the stores that it may wait for
	members    []core.Member // from the last survey
}

// perform does the work and returns the stores for which it succeeded. An error means that the
// change cannot continue without it.
func (c *change) perform(ctx context.Context, w work) (core.Set, error) {
	switch w.kind {
	case core.WorkInit:
		return c.initAdded(ctx, w), nil
	case core.WorkCopy:
		if err := c.replicas(w).Transfer(ctx, c.oldQuorum, c.newQuorum, c.new.Has); err != nil {
			return 0, fmt.Errorf("the new set was not opened because copying the lock values failed (repeat this step): %w", err)
		}
		return w.stores, nil
	}
	return c.record(ctx, w)
}

// initAdded lets added stores vote immediately, so that joint clients need not wait for MaxTTL, and
// returns those that vote. Any vote that such a store has lost belongs to a joint client, whose
// lock the old stores still protect. That vote expires before the new set is opened, provided that
// the old set was still served after the quarantine began. The quarantines are therefore read
// first, and a raise ends only the quarantine that was read.
func (c *change) initAdded(ctx context.Context, w work) (voting core.Set) {
	added := *c.Recovery
	added.Stores = pick(c.Recovery.Stores, w.stores)
	end := added.PrepareInit(ctx)
	oldServed := func(members []core.Member) bool { return c.Stores.Sets.Old.Met(serving(members, c.From.Fingerprint)) }
	if w.members = c.Stores.read(ctx, c.old&w.responsive, oldServed); !oldServed(w.members) {
		return 0
	}
	voting = succeeded(w.stores, added.Apply(ctx, nil, end))

	values := c.replicas(w)
	values.WriteQuorum = func(context.Context) replica.Quorum { return c.oldQuorum }
	values.EndQuarantines = func(context.Context) {} // the old stores do not accept the joint set yet
	worker := replica.NewWorker(values)
	defer worker.Close(ctx)
	_ = worker.Restore(ctx) // locks do not depend on it, and clients resume it
	return voting
}

// record records the sets that the change has retired. One store suffices, because a record is
// only ever used as evidence. An abandon succeeds even without it.
func (c *change) record(ctx context.Context, w work) (core.Set, error) {
	set, retired := c.To.Fingerprint, []uint64{c.From.Fingerprint, c.Joint.Fingerprint}
	if c.Until == core.ChangeOld {
		set, retired = c.From.Fingerprint, retired[1:]
	}
	write := func(ctx context.Context, s Server) (_ struct{}, err error) {
		for _, r := range retired {
			if err = replica.Retire(ctx, c.Stores.values(s, set, 0), r); err != nil {
				break
			}
		}
		return struct{}{}, err
	}
	var errs []error
	servers := pick(c.Stores.Servers, w.stores)
	for i, r := range fanout.All(ctx, c.Recovery.SlowLimit, servers, write) {
		if r.Err == nil || errors.Is(r.Err, replica.ErrUnsupported) || c.Until == core.ChangeOld {
			return w.stores, nil
		}
		errs = append(errs, fmt.Errorf("store %q: %v", servers[i].Name(), r.Err))
	}
	return 0, fmt.Errorf("the new set is open, but no store recorded that (repeat this step): %w", errors.Join(errs...))
}

// replicas returns the joint set's values for a piece of work. Stores that did not respond to the
// survey fail immediately, so that a hung server does not delay every request. Stores that do not
// accept the joint set yet are addressed as the old set.
func (c *change) replicas(w work) *replica.Set {
	all := c.Replicas
	set := &replica.Set{Quorum: all.Quorum, MaxTTL: all.MaxTTL, EndQuarantines: all.EndQuarantines, ReportLoss: all.ReportLoss}
	set.WriteQuorum = func(ctx context.Context) replica.Quorum {
		members := c.Stores.read(ctx, w.responsive, func([]core.Member) bool { return false })
		return WriteQuorum(c.From, c.To, c.Joint.Set, members)
	}
	for i, store := range all.Stores {
		switch {
		case store == nil:
		case !w.responsive.Has(i):
			store = unresponsive{store}
		case w.members[i].Serves.Has(c.From.Fingerprint):
			store = c.Stores.values(c.Stores.Servers[i], c.From.Fingerprint, c.Recovery.SlowLimit)
		}
		set.Stores = append(set.Stores, store)
	}
	return set
}

// unresponsive fails the first call of every value operation, which then skips the store.
type unresponsive struct{ replica.Store }

func (unresponsive) Epoch(context.Context) (replica.Epoch, error) {
	return replica.Epoch{}, errors.New("it did not respond when the stage was read")
}

// pick returns the elements whose indexes are in stores.
func pick[S any](all []S, stores core.Set) (picked []S) {
	for i, s := range all {
		if stores.Has(i) {
			picked = append(picked, s)
		}
	}
	return picked
}

// succeeded returns the stores without an error. errs has one element for each of stores, in order.
func succeeded(stores core.Set, errs []error) (ok core.Set) {
	for i := 0; len(errs) > 0; i++ {
		if stores.Has(i) {
			if errs[0] == nil {
				ok = ok.With(i)
			}
			errs = errs[1:]
		}
	}
	return ok
}
