package consulstore

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// The model, which holds the locking rules, changes a lock's state in memory, whereas Consul needs operations on
// individual keys. A plan is the difference between the state before and after a decision, with the comparisons that
// keep it valid. For example, a granted acquisition compares the record, replaces the counter if it is unchanged, and
// locks a new vote key with a session.
//
// A snapshot is the state on which the model decides. It includes the record, a key that all locks share, which holds
// the store's configuration, token high-water mark and quarantine. Each lock has a counter with its last fencing token,
// a queue of waiters, and one key for each vote. A key that is locked with a Consul session is deleted when the session
// expires. To compare a key is to make the transaction fail if the key has changed since the snapshot. The package
// comment lists all keys.
//
// Plans also serve several mechanisms that other files explain. A prediction is a remembered snapshot that saves an
// acquisition its read (predict.go). The inbox is a set of keys through which waiters join a long queue without
// rewriting it (inbox.go). A wake key tells one client the places of its waiters (wakekey.go). A handover is a release
// that also updates the queue and passes the lock's state to the next waiter (handover.go). A move attaches a vote to a
// new session, and is first announced by rewriting the vote's key (move.go).

// plan is the transaction that applies one decision of the model.
type plan struct {
	txn
	before *snapshot
	after  snapshot // the resulting state; its indexes are known after the commit

	queueChanged bool     // the transaction writes the queue
	joins        bool     // the transaction only adds or refreshes a waiter
	readsQueue   bool     // the transaction reads the queue instead of comparing it
	readsCount   bool     // likewise for the counter
	inboxWake    string   // the wake key's new value, if the transaction writes the inbox and reads the lock
	own          *session // of the owner's resulting vote; nil if there is none or another client created it

	announces *storedVote // the vote whose move must be announced first; the transaction is then not sent
}

func (p *plan) writes() bool { return len(p.ops) > 0 }

// verifies reports whether the transaction checks or reads everything that a prediction assumes. If it does not, the
// call discards a predicted plan and reads the lock.
//
// A write to the inbox qualifies, because it reads the lock and the call then decides again. Any other transaction must
// grant a vote or write the queue, and must compare the queue instead of reading it. The queue must also have no
// anchor, which is a waiter behind which others may stay in the inbox, because the prediction may lack those entries.
func (p *plan) verifies() bool {
	if p.inboxWake != "" {
		return true
	}
	changesLock := p.own != nil || p.queueChanged
	return changesLock && !p.readsQueue && !p.before.hasAnchor(p.before.queue)
}

// plan lets the model decide on a snapshot, and converts the changes to a transaction. key is the lock's key, or empty
// if the request concerns only the record.
func (c *call) plan(ctx context.Context, snap *snapshot, key string, decide decision) (*plan, error) {
	rec := snap.modelRecord()
	now, err := c.now(snap, &rec)
	if err != nil {
		return nil, err
	}
	if c.Verb != request.Release && (snap.recordIndex == 0 || snap.rolledBack) { // a quarantine begins
		if err := c.needQuarantineSession(ctx); err != nil {
			return nil, err
		}
		rec.Run = c.quarantineSession.id
	}
	var state *model.KeyState
	if key != "" {
		n := snap.modelName(c.Request.Owner.Hex(), now, c.Request.MaxTTL)
		state = &n
	}
	votingState, end := rec.Standing, rec.End
	decide(&rec, state, now)
	p := &plan{before: snap, after: *snap}
	p.after.votes, p.after.tombstones = nil, nil
	// A new quarantine begins if the decision has put the store in quarantine, or has changed the quarantine's end.
	begins := rec.Standing == model.Quarantined && (votingState != model.Quarantined || end != rec.End)
	if err := c.planRecord(ctx, p, &rec, begins); err != nil {
		return nil, err
	}
	recordStays := !p.writes()
	if state != nil {
		if err := c.planLock(ctx, p, key, &rec, state, now); err != nil {
			return nil, err
		}
		votesStay := p.own == nil && len(p.after.votes) == len(snap.votes)
		p.joins = recordStays && votesStay && c.waits()
	}
	// Only a transaction that writes the record, or grants or extends a vote, is critical, which means that losing it
	// in a restore could break a guarantee; see [txnKind].
	p.kind = criticalTxn
	p.recordIndex = snap.recordIndex
	p.recordLife = p.after.record.Life
	if recordStays {
		p.dir = lockDir(key)
		if p.own == nil {
			p.kind = minorTxn
		}
	}
	return p, nil
}

// planLock adds the operations for the changes to the lock. It plans the owner's vote, the removed votes, the marks
// (see [call.planMarks]) and the queue. The counter is planned last, because its operation depends on the others.
func (c *call) planLock(ctx context.Context, p *plan, key string, rec *model.Record, state *model.KeyState, now model.Time) error {
	dir, owner := lockDir(key), c.Request.Owner.Hex()
	var ops api.TxnOps
	holds := map[string]bool{}
	for i := range state.Votes {
		v := &state.Votes[i]
		id := modelstore.HexID(v.Owner.ID)
		holds[id] = true
		if id != owner {
			p.after.votes = append(p.after.votes, *p.before.vote(id))
			continue
		}
		more, err := c.planVote(ctx, p, dir, v, now)
		if err != nil {
			return err
		}
		ops = append(more, ops...)
	}
	drops, evicted := c.planDrops(p, dir, holds)
	ops = append(drops, ops...)
	marks, err := c.planMarks(ctx, p, dir, state, evicted)
	if err != nil {
		return err
	}
	ops = append(ops, marks...)
	queue := c.planQueue(p, dir, rec, state, len(drops) > 0, len(ops)+len(p.ops) == 0)
	var count api.TxnOps
	switch {
	case p.inboxWake != "": // a write to the inbox reads the lock instead of comparing the counter
	case len(ops) == 0 && !p.queueChanged:
		return nil
	default:
		count = c.planCount(p, dir, state, len(ops) > 0)
	}
	// Compare the record. Otherwise a counter that was absent at the read, and has since been
	// created and deleted, would look unchanged, and its tokens would be issued twice. A release
	// issues no token and needs no comparison.
	p.checkRecord = len(p.ops) == 0 && c.Verb != request.Release && !c.hooks.ignoreRecord
	p.ops = slices.Concat(p.ops, count, queue, ops)
	if c.state.handsOver() && len(drops) > 0 {
		c.addHandover(p)
	}
	// Check the owner's vote before any key is deleted.
	order := func(op *api.TxnOp) int {
		if kv := op.KV; kv.Verb == api.KVCheckSession || (kv.Verb == api.KVCheckIndex && strings.HasPrefix(kv.Key, c.prefix+dir+votePart)) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(p.ops, func(a, b *api.TxnOp) int { return order(a) - order(b) })
	return nil
}

// planCount writes the counter whenever the votes change, so that all transactions based on
// earlier reads fail. A waiter that joins an empty queue checks the counter instead, because a
// concurrent release would notify nobody. If there are other waiters, such a release changes the
// queue, which is compared.
func (c *call) planCount(p *plan, dir string, state *model.KeyState, votesChanged bool) api.TxnOps {
	count := c.op(api.KVCAS, dir+countPart)
	count.KV.Index = p.before.countIndex
	changed := votesChanged || p.after.count != p.before.count
	sawOtherWaiters := len(state.Queue) > 1 && c.state.wasRead()
	switch {
	case !changed && (c.Verb == request.Release || sawOtherWaiters):
		return nil
	case changed:
		p.after.count = countValue{
			Writer: state.Writer, Keep: int64(state.Keep), Votes: len(state.Votes), Last: uint8(state.Last),
			Writes: p.before.count.Writes + 1, Served: p.after.count.Served,
		}
		if state.Known {
			p.after.count.Number = state.Counter
		}
		count.KV.Value = encode(p.after.count)
	case c.waits() && c.conflicts > 0 && p.before.countIndex > 0:
		// A client that keeps reacquiring the lock would make every comparison fail.
		count.KV.Verb, p.readsCount = api.KVGet, true
	case p.before.countIndex == 0:
		count.KV.Verb = api.KVCheckNotExists
	default:
		count.KV.Verb = api.KVCheckIndex
	}
	return api.TxnOps{count}
}

// planVote writes this owner's vote, unless it is as this client left it and this call has renewed its
// session. Replacing a vote fails if that vote has expired or been rewritten in the meantime.
func (c *call) planVote(ctx context.Context, p *plan, dir string, v *model.Vote, now model.Time) (api.TxnOps, error) {
	before := p.before.vote(modelstore.HexID(v.Owner.ID))
	if v.Until <= now+1 { // the request was rejected, so the vote is unchanged
		p.after.votes = append(p.after.votes, *before)
		return nil, nil
	}
	value := voteValue{
		Owner: modelstore.HexID(v.Owner.ID), Attempt: v.Owner.Attempt, Shared: v.Mode == core.Shared, Token: v.Token,
		Since: int64(v.Since), Label: v.Label,
	}
	ttl := c.Request.TTL
	if before != nil { // a vote is never shortened
		ttl = max(ttl, time.Duration(before.TTL)*time.Microsecond)
	}
	if before != nil && before.Attempt == v.Owner.Attempt {
		if err := c.renewRepeated(ctx, before.session, ttl); err != nil {
			return nil, err
		}
	}
	if s := c.renewed; s != nil && before != nil && before.session == s.id {
		value.TTL = request.Micros(s.ttl)
		if value == before.voteValue && c.wroteLast(before) {
			p.after.votes, p.own = append(p.after.votes, *before), s
			return nil, nil
		}
		lock := c.lockVote(p, dir, value, s)
		lock.KV.Flags = before.nextFlags()
		return api.TxnOps{c.checkIndex(dir+votePart+s.id, before.index), lock}, nil
	}
	if before != nil {
		return c.planMove(ctx, p, before, value, ttl)
	}
	if c.unused == nil || c.unused.ttl < ttl {
		c.keepSpare(c.unused)
		var err error
		if c.unused, err = c.obtain(ctx, ttl); err != nil {
			return nil, err
		}
	}
	value.TTL = request.Micros(c.unused.ttl)
	return api.TxnOps{c.lockVote(p, dir, value, c.unused)}, nil
}

// lockVote writes a vote as a key that s holds.
func (c *call) lockVote(p *plan, dir string, value voteValue, s *session) *api.TxnOp {
	lock := c.op(api.KVLock, dir+votePart+s.id)
	lock.KV.Session, lock.KV.Value = s.id, encode(value)
	p.own = s
	p.after.votes = append(p.after.votes, storedVote{voteValue: value, session: s.id})
	return lock
}

// renewRepeated renews the session of this client's vote when the same attempt requests it again,
// so that a duplicated request writes only once.
func (c *call) renewRepeated(ctx context.Context, session string, ttl time.Duration) error {
	own, known := c.ownVote(c.Request.Key, c.Request.Owner)
	isOwnSession := known && own.session.id == session
	if c.renewed != nil || !isOwnSession || !c.canRenew(own.session, ttl) {
		return nil
	}
	c.MayHaveEffect = true
	return c.renewOwn(ctx, own.session)
}

// checkSession makes the transaction fail unless the session still holds its vote.
func (c *call) checkSession(dir, session string) *api.TxnOp {
	check := c.op(api.KVCheckSession, dir+votePart+session)
	check.KV.Session = session
	return check
}

// maxDrops limits how many votes are deleted individually, to stay within maxOps.
const maxDrops = 4

// planDrops deletes the votes that the model removed: the owner's, which must still exist, or
// those of other owners in a takeover.
func (c *call) planDrops(p *plan, dir string, holds map[string]bool) (ops api.TxnOps, evicted int) {
	for _, v := range p.before.votes {
		switch {
		case holds[v.Owner]:
			continue
		case v.Owner == c.Request.Owner.Hex():
			ops = append(ops, c.checkSession(dir, v.session))
		default:
			evicted++
		}
		ops = append(ops, c.op(api.KVDelete, dir+votePart+v.session))
	}
	if evicted > maxDrops && len(p.after.votes) == 1 { // only the new holder's vote remains, and it is written later
		ops = api.TxnOps{c.op(api.KVDeleteTree, dir+votePart)}
	}
	return ops, evicted
}

// needQuarantineSession obtains a session that lasts for MaxTTL, unless the call has one.
func (c *call) needQuarantineSession(ctx context.Context) (err error) {
	if c.quarantineSession != nil {
		return nil
	}
	if c.Request.MaxTTL < c.remote.Limits.MinTTL { // a session with a TTL of 0 would never expire
		return fmt.Errorf("%w: MaxTTL %v is below the store's minimum TTL of %v", quorum.ErrInvalidTTL, c.Request.MaxTTL, c.remote.Limits.MinTTL)
	}
	c.quarantineSession, err = c.obtain(ctx, c.Request.MaxTTL)
	return err
}

// planRecord writes the record if it changed. A new quarantine also gets a key whose session lasts
// for MaxTTL. The quarantine can end once that key has expired.
func (c *call) planRecord(ctx context.Context, p *plan, rec *model.Record, begins bool) error {
	v := recordValue{
		Version: version, Sets: modelstore.Sets(rec), Step: rec.Step, Base: rec.Base, Lost: rec.Lost, Life: p.before.record.Life,
	}
	switch {
	case begins:
		if err := c.needQuarantineSession(ctx); err != nil {
			return err
		}
		v.Quarantine, v.End = c.quarantineSession.id, int64(rec.End)
		v.Life = max(v.Life, c.history.checkpoint().last.Life) + 1
		lock := c.op(api.KVLock, quarantineDir+v.Quarantine)
		lock.KV.Session = v.Quarantine
		p.ops = append(p.ops, lock)
	case rec.Standing == model.Quarantined:
		v.Quarantine, v.End = rec.Run, int64(rec.End)
	case rec.Standing != model.Voting:
		return nil // a release, or a request of another set, leaves the record unchanged
	}
	if p.before.recordIndex > 0 && reflect.DeepEqual(v, p.before.record) {
		return nil
	}
	p.after.record = v
	p.ops = append(p.ops, c.opAt(api.KVCAS, recordKey, p.before.recordIndex, encode(v)))
	if v.Step > p.before.record.Step && p.before.recordIndex > 0 && p.before.sweepIndex == 0 {
		p.ops = append(p.ops, c.opAt(api.KVSet, sweepKey, 0, encode(sweepValue{})))
	}
	return nil
}

// planMarks writes the marks, which are keys that expire with a dedicated session. One kind is a new tombstone, which
// rejects an owner's delayed requests after its release. The other lists the owners that lost their votes to a forced
// takeover. evicted is the number of those votes.
func (c *call) planMarks(ctx context.Context, p *plan, dir string, state *model.KeyState, evicted int) (ops api.TxnOps, err error) {
	known := map[string]uint32{} // the latest attempt that a tombstone rejects, by owner
	for _, t := range p.before.tombstones {
		known[t.Owner] = max(known[t.Owner], t.Attempt)
	}
	for _, t := range state.Tombs {
		value := tombValue{Owner: modelstore.HexID(t.ID), Attempt: t.Attempt}
		p.after.tombstones = append(p.after.tombstones, value)
		if attempt, ok := known[value.Owner]; ok && attempt >= value.Attempt {
			continue
		}
		mark, err := c.lockMark(ctx, dir+tombPart, c.Request.MaxTTL+c.Request.Limit, value)
		if err != nil {
			return nil, err
		}
		ops = append(ops, mark)
	}
	if evicted == 0 {
		return ops, nil
	}
	value := forcedValue{Label: c.Request.Label}
	for _, v := range p.before.votes {
		if v.Owner != c.Request.Owner.Hex() {
			value.Owners = append(value.Owners, v.Owner)
		}
	}
	mark, err := c.lockMark(ctx, dir+forcedPart, c.Request.MaxTTL, value)
	if err != nil {
		return nil, err
	}
	return append(ops, mark), nil
}

// returnMarkSessions makes the mark sessions of a transaction that was not applied available for
// reuse.
func (c *call) returnMarkSessions() {
	for _, s := range c.markSessions {
		c.keepSpare(s)
	}
	c.markSessions = nil
}

func (c *call) lockMark(ctx context.Context, dir string, ttl time.Duration, value any) (*api.TxnOp, error) {
	s, err := c.obtain(ctx, max(min(ttl, sessionMax), c.remote.Limits.MinTTL))
	if err != nil {
		return nil, err
	}
	c.markSessions = append(c.markSessions, s)
	lock := c.op(api.KVLock, dir+s.id)
	lock.KV.Session, lock.KV.Value = s.id, encode(value)
	return lock, nil
}
