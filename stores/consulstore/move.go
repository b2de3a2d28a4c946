package consulstore

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/storekit/request"
)

// A vote moves to a new session if a request needs a longer TTL, or if this client cannot renew the
// current session: it is unknown or not [Store.fresh]. The transaction may be delayed while this
// or another process keeps renewing the old session. If it were then applied, the vote could end before
// the time that the last renewal promised.
//
// For example, a move to a new 20 s session is delayed for 15 s, while renewals keep the old 10 s session alive. The
// last renewal has promised 10 s, but after the move the vote could end in 5.
//
//  1. A move first announces itself by rewriting the vote's key. It creates the new session only after
//     that write has been applied, and its transaction compares the index that the announcement wrote.
//  2. A renewal reads that key consistently, and rewrites it unless it has the index of this client's last
//     completed grant. A cached index is therefore never that of an announcement.
//
// A renewal that precedes the announcement is safe, because the new session is younger than the renewal
// and has at least the same TTL. A renewal that follows it rewrites the key, so the move fails. So does
// any other change to the vote. A delayed announcement only makes the next renewal write.
//
// The counter cannot serve this purpose: readers share it, so each rewrite would cause another.

// nextFlags returns flags that the vote's key has never had, because Consul ignores a write that changes
// nothing. The write must compare the key's index. No client reads the flags.
func (v *storedVote) nextFlags() uint64 { return v.index }

// wroteLast reports whether the vote's key is as this client's last completed grant left it.
func (c *call) wroteLast(v *storedVote) bool {
	own, known := c.ownVote(c.Request.Key, c.Request.Owner)
	return known && own.session.id == v.session && own.snap.vote(v.Owner).index == v.index
}

// planMove replaces a vote with one on a new session, or requests an announcement first.
func (c *call) planMove(ctx context.Context, p *plan, from *storedVote, value voteValue, ttl time.Duration) (_ api.TxnOps, err error) {
	if c.announcedAt == 0 || from.index != c.announcedAt {
		p.announces, p.after.votes = from, append(p.after.votes, *from)
		return nil, nil
	}
	if c.unused == nil { // otherwise it was created after the same announcement
		if c.unused, err = c.create(ctx, ttl); err != nil {
			return nil, err
		}
	}
	value.TTL = request.Micros(c.unused.ttl)
	dir := lockDir(c.Request.Key)
	old := dir + votePart + from.session
	return api.TxnOps{c.checkIndex(old, from.index), c.op(api.KVDelete, old), c.lockVote(p, dir, value, c.unused)}, nil
}

// announceMove rewrites the vote that p must move. It returns the snapshot to decide on next, or nil if
// the vote has changed.
func (c *call) announceMove(ctx context.Context, p *plan) (*snapshot, error) {
	vote, dir := p.announces, lockDir(c.Request.Key)
	rewrite := c.opAt(api.KVCAS, dir+votePart+vote.session, vote.index, encode(vote.voteValue)) // keeps the session
	rewrite.KV.Flags = vote.nextFlags()
	t := &txn{kind: minorTxn, dir: dir, ops: api.TxnOps{rewrite}, recordIndex: p.before.recordIndex, recordLife: p.before.record.Life}
	began := time.Now()
	applied, err := c.submit(ctx, c.writes, t)
	if err == nil && !applied {
		err = c.Race.Lost(ctx, time.Since(began))
	}
	if err != nil {
		return nil, c.Fail(err)
	}
	if !applied || len(t.results) == 0 { // Consul omits results that the ACL token may not read
		return nil, nil
	}
	c.keepSpare(c.unused) // it is older than the announcement
	c.unused, c.announcedAt = nil, t.results[0].ModifyIndex
	next := *p.before
	next.votes = slices.Clone(next.votes)
	next.vote(vote.Owner).index = c.announcedAt
	return &next, nil
}
