package etcdstore

import (
	"cmp"
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// A request for a longer TTL moves the vote to a new lease. Its transaction may be delayed while this or
// another process keeps renewing the old lease. If it then committed, the vote could end before the time
// that the last renewal promised.
//
// For example, a move to a new 20 s lease is delayed for 15 s, while renewals keep the old 10 s lease alive. The last
// renewal has promised 10 s, but after the move the vote would end in 5.
//
// Every vote has a guard, a key whose revision every renewal and move compares and that other owners do
// not write while the vote exists: the counter for a writer, and the vote itself for a reader.
//
//  1. A move first announces itself by rewriting the guard. It requests the new lease only after that
//     write has committed, and its transaction compares the revision that the announcement wrote.
//  2. Every grant writes the guard, except a renewal that finds it at the revision of this client's last
//     completed grant. A cached revision is therefore never that of an announcement.
//
// A renewal that precedes the announcement is safe, because the new lease is younger and longer than the
// renewed one. A renewal that follows it writes the guard, so the move fails. A repair, promotion or
// demotion deletes the vote that the move compares, or writes its guard. A delayed announcement only makes
// the next renewal write.

// guardOf returns the leaf of a vote's guard.
func guardOf(id core.ID, mode core.Mode) string {
	if mode == core.Exclusive {
		return countLeaf
	}
	return voteLeafOf(id, mode)
}

// oldGuard returns the leaf of the guard of the vote that the owner had before p.
func (p *plan) oldGuard() string {
	vote, _ := p.before.vote(p.req.Owner.ID)
	return guardOf(vote.Owner.ID, vote.Mode)
}

// mustAnnounce reports whether p moves a vote whose guard is not as this call's announcement left it.
func (c *call) mustAnnounce(p *plan) bool {
	moves := p.oldLease != 0 && p.lease == 0
	return moves && (c.announcedAt == 0 || p.before.entries[p.oldGuard()].revision != c.announcedAt)
}

// announceMove rewrites the guard if p is still valid, and returns the state to decide on next. If a
// copy of the transaction has committed instead, the call announces again.
func (c *call) announceMove(ctx context.Context, p *plan) (*snapshot, error) {
	leaf, reads := p.oldGuard(), c.reads(p.req.Key)
	guard := p.before.entries[leaf]
	n := &p.state
	text := cmp.Or(guard.text, counter{n.Counter, n.Writer, n.Last, true}.format()) // the counter may have been deleted manually
	put := clientv3.OpPut(c.lockPrefix(p.req.Key)+leaf, text, clientv3.WithLease(guard.lease))
	reply, err := c.transactRepeatedly(ctx, txn{compares: c.compares(p), then: append([]clientv3.Op{put}, reads...), otherwise: reads})
	if err != nil {
		return nil, err
	}
	if reply.Succeeded {
		c.announcedAt, reply.Responses = reply.Header.Revision, reply.Responses[1:]
	}
	return c.parse(p.req.Key, reply)
}

// cancelMoves makes a grant write the guard of its vote, unless no move can have been announced.
func (c *call) cancelMoves(p *plan) {
	if !p.grantsVote() {
		return
	}
	leaf := guardOf(c.id.id, p.vote.Mode)
	guard, own := p.before.entries[leaf], c.leases.ownVote(c.id)
	guardIsAsGranted := own != nil && own.entries[leaf].revision == guard.revision
	switch {
	case !p.writesVote && guardIsAsGranted && own.state.Votes[0].Mode == p.vote.Mode:
		// An announcement would have changed the guard's revision.
	case leaf == countLeaf:
		p.count = cmp.Or(p.count, guard.text)
	default:
		p.writesVote = true
	}
}
