package kubestore

import (
	"context"
	"maps"
	"time"

	coordination "k8s.io/api/coordination/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// call executes one request, for which it is the [modelstore.Backend]. It reads the record and the
// key, lets the model decide, and writes the result if nothing has changed since the read.
// Otherwise it starts over.
//
// The API server writes one Lease at a time, but a decision depends on two: the record's and the
// key's. The call therefore rereads the record after writing the key. A record never returns to an
// earlier state, so if it is unchanged, it was unchanged during the write, and the update was
// atomic. Otherwise the model decides again. The caller has had no response yet, so the
// intermediate write grants no vote.
//
// For example, another client starts a quarantine between this call's read and its write of a vote. The write
// succeeds, but the reread shows the quarantine, and the call decides again on that state.
type call struct {
	*Store
	modelstore.Call
	decidedOn *snapshot // of the latest decision of Update
}

// decision applies the model to the state that was read.
type decision = func(rec *model.Record, state *model.KeyState, now model.Time)

// View implements [modelstore.Backend].
func (c *call) View(ctx context.Context, key string, decide decision) error {
	ctx, cancel := c.Bound(ctx)
	defer cancel()
	snap, err := c.read(ctx, key)
	if err != nil {
		return c.Fail(err)
	}
	rec := snap.modelRecord()
	now, err := c.now(snap, &rec)
	if err != nil {
		return c.Fail(err)
	}
	state := snap.modelName("", now)
	decide(&rec, &state, now)
	return nil
}

// Update implements [modelstore.Backend].
func (c *call) Update(ctx context.Context, key string, decide decision) error {
	ctx, cancel := c.Bound(ctx)
	defer cancel()
	c.Race = c.races.Begin(key)
	defer c.Race.End()
	snap, err := c.begin(ctx, key)
	for {
		if err != nil {
			return c.Fail(err)
		}
		c.decidedOn = snap
		var p *plan
		if p, err = c.plan(snap, key, decide); err != nil {
			return c.Fail(err)
		}
		if c.hooks.afterDecision != nil {
			c.hooks.afterDecision()
		}
		began := time.Now()
		var next *snapshot
		if next, err = c.commit(ctx, p, key); err != nil {
			return c.Fail(err)
		}
		switch {
		case next == p.before: // everything is written
			return nil
		case next != nil: // decide again on the new state
			snap = next
		default: // another client wrote first
			if err = c.Race.Lost(ctx, time.Since(began)); err == nil {
				snap, err = c.read(ctx, key)
			}
		}
	}
}

// begin returns the snapshot to decide on. An extension or release of this client's vote starts
// from the cached state, without a read. If that is out of date, the write fails and the call
// reads.
func (c *call) begin(ctx context.Context, key string) (*snapshot, error) {
	if c.Verb == request.Extend || c.Verb == request.Release {
		if own := c.observed.own(leaseName(c.prefix, key)); own != nil {
			if v := own.vote(c.Request.Owner.Hex()); v != nil && v.Attempt == c.Request.Owner.Attempt {
				return c.refresh(own), nil
			}
		}
	}
	return c.read(ctx, key)
}

// now returns the time at which the model decides, and advances the record's high-water mark.
//
// Votes and quarantines do not depend on the clients' clocks: this client has measured their
// remaining time, and the result is chosen so that the model computes the same.
func (c *call) now(snap *snapshot, rec *model.Record) (model.Time, error) {
	now, err := c.FollowClock(rec, snap.recordLease != nil, c.wall())
	if err != nil {
		return 0, err
	}
	if rec.Standing == model.Quarantined {
		if snap.quarantineLeft > 0 {
			now = rec.End - model.Time(request.Micros(snap.quarantineLeft))
		} else {
			now = max(now, rec.End)
		}
	}
	rec.Moved = now
	return now, nil
}

// commit writes the first Lease that the plan changes. It returns p.before if the plan is
// complete, another snapshot if the model must decide again, and nil after a conflict.
func (c *call) commit(ctx context.Context, p *plan, key string) (*snapshot, error) {
	switch {
	case p.record != nil:
		return c.commitRecord(ctx, p, key)
	case p.after != nil && p.before.lease == nil:
		return c.create(ctx, key)
	case p.after != nil:
		return c.commitLock(ctx, p)
	case p.before.cached:
		return c.read(ctx, key) // never reject a request based on cached state
	}
	return p.before, nil
}

// commitRecord writes the record. It precedes the write of the key, because the record must
// already contain the high-water mark that covers the counter and the set that owns the vote.
func (c *call) commitRecord(ctx context.Context, p *plan, key string) (*snapshot, error) {
	lease := &coordination.Lease{ObjectMeta: c.meta(recordName(c.prefix))}
	if p.before.recordLease != nil {
		lease = p.before.recordLease.lease.DeepCopy()
	}
	annotate(lease, recordKey, encode(p.record))
	sent := c.clock.Now()
	o, err := c.write(ctx, lease, key == "")
	if err != nil || o == nil {
		return nil, err
	}
	if p.before.recordLease != nil && p.record.Step > p.before.record.Step {
		c.cleaner.Start(cleanLimit, c.cleanRound)
	}
	next := *p.before
	next.recordLease, next.record = o, *p.record
	next.rolledBack = false
	c.history.Add(next.position(o))
	c.observed.wrote(o.lease.Name, next.position(o), next.record.expiring(), sent, nil)
	if key == "" {
		return p.before, nil
	}
	if next.record.Quarantine != p.before.record.Quarantine {
		next.quarantineLeft = duration(next.record.TTL)
	}
	return &next, nil
}

// create creates an empty Lease for the key and then reads the record; see [Store.read].
func (c *call) create(ctx context.Context, key string) (*snapshot, error) {
	lease := &coordination.Lease{ObjectMeta: c.meta(leaseName(c.prefix, key))}
	lease.Labels[prefixLabel] = c.prefix
	annotate(lease, nameKey, key)
	o, err := c.put(ctx, lease)
	if err != nil || o == nil {
		return nil, err
	}
	snap := &snapshot{}
	if err := c.readRecord(ctx, snap); err != nil {
		return nil, err
	}
	return snap, c.addLock(snap, key, o)
}

// commitLock writes the key's Lease and then rereads the record.
func (c *call) commitLock(ctx context.Context, p *plan) (*snapshot, error) {
	after := p.after
	lease := leaseOf(p.before.lease.lease, after)
	before, sent := c.history.Furthest(), c.clock.Now()
	o, err := c.write(ctx, lease, true)
	if err != nil || o == nil {
		return nil, err
	}
	after.lease, after.cached = o, true
	position := after.position(o)
	after.rolledBack = position.Before(before)
	c.history.Add(position)
	if !p.before.hasCount {
		c.cleanAfterNewKey()
	}

	now, own := &snapshot{}, (*snapshot)(nil)
	if c.Verb != request.Release { // a release grants nothing that the record could forbid
		err = c.readRecord(ctx, now)
	}
	rolledBack := after.rolledBack || now.rolledBack
	hasRecord := err == nil && now.recordLease != nil
	same := hasRecord && !rolledBack && equalExceptStep(now.record, after.record)
	if v := after.vote(c.Request.Owner.Hex()); same && v != nil && v.Attempt == c.Request.Owner.Attempt {
		own = after
		own.recordLease, own.record = now.recordLease, now.record
	}
	c.observed.wrote(o.lease.Name, position, after.expiring(), sent, own)
	if err != nil || same || c.Verb == request.Release {
		return p.before, err
	}
	next := c.refresh(after)
	next.cached = false
	next.recordLease, next.record = now.recordLease, now.record
	next.quarantineLeft = now.quarantineLeft
	next.rolledBack = after.rolledBack || now.rolledBack
	return next, nil
}

// leaseOf returns the key's Lease with the annotations and the spec of after.
func leaseOf(before *coordination.Lease, after *snapshot) *coordination.Lease {
	lease := before.DeepCopy()
	if after.hasCount {
		annotate(lease, countKey, encode(after.count))
	}
	delete(lease.Annotations, votesKey)
	if len(after.votes) > 0 {
		annotate(lease, votesKey, encode(after.votes))
	}
	delete(lease.Annotations, marksKey)
	if len(after.marks.Tombs)+len(after.marks.Forced) > 0 {
		annotate(lease, marksKey, encode(after.marks))
	}
	showHolder(&lease.Spec, after.votes)
	return lease
}

// equalExceptStep compares two records, ignoring the high-water mark, which matters only to keys
// without a counter.
func equalExceptStep(a, b recordValue) bool {
	a.Step, b.Step = 0, 0
	return encode(a) == encode(b)
}

// refresh returns a cached snapshot without the entries that have expired since.
func (s *Store) refresh(own *snapshot) *snapshot {
	now := *own
	s.dropExpired(&now)
	return &now
}

// write writes a Lease. effect indicates that the write affects the call's owner, so that a lost
// response makes the outcome unknown.
func (c *call) write(ctx context.Context, lease *coordination.Lease, effect bool) (*object, error) {
	before := c.MayHaveEffect
	c.MayHaveEffect = before || effect
	o, err := c.put(ctx, lease)
	if _, noEffect := explain(err); noEffect || (err == nil && o == nil) {
		c.MayHaveEffect = before
	}
	return o, err
}

func (s *Store) meta(name string) meta.ObjectMeta {
	return meta.ObjectMeta{Name: name, Labels: maps.Clone(labels), Annotations: map[string]string{}}
}

var labels = map[string]string{"app.kubernetes.io/managed-by": "quorum"}

func annotate(l *coordination.Lease, key, value string) {
	if l.Annotations == nil {
		l.Annotations = map[string]string{}
	}
	l.Annotations[key] = value
}
