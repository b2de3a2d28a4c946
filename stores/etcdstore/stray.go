package etcdstore

import (
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// A call repeats its transaction if a member fails or is slow, and continues with the first response.
// The copies without a response are strays: one may have committed, or may still commit.
//
// For example, a slow member commits the first copy of a release. The second copy then finds no vote, and without the
// rules in this file, the call would report that the lock had been lost.
//
// If the response is a conflict, the call decides again as usual. The model treats a request that has
// already been executed as a duplicate, and gives the same response except in two cases, which
// [call.accountForStrays] and [wroteRecord] handle.
//
// A stray must not commit once the caller believes that the owner has no state in the store:
//
//   - A write of the record compares the record's revision, or a step that only increases.
//   - An extension or a release compares the vote or queue entry that it changes, so it cannot
//     bring back one that is gone.
//   - An acquisition may compare only that the owner's keys are absent, which holds again after the
//     release. That release therefore writes a tombstone, as it does after an unknown outcome.

// errMaybeRaised replaces the rejection of a raise that its own stray may have caused.
var errMaybeRaised = errors.New("a member failed during the request, which may have been applied; check the store's status")

// noteStray records that the transaction of p got a response, but also has a stray.
func (c *call) noteStray(p *plan, l planLeases, reply *clientv3.TxnResponse) {
	c.mayHaveEffect = true
	switch {
	case reply.Succeeded && p.count != "" && p.req.Mode == core.Exclusive:
		// A writer's transaction has changed the counter or the vote for good, so its stray cannot commit.
	case p.req.Verb == core.Acquire:
		c.leases.addStray(c.id, max(p.req.MaxTTL, queueLeaseLength))
	case p.req.Verb == core.Extend:
		c.leases.distrust(c.id, l.vote)
	case p.req.Verb == core.Release && p.response.Outcome == core.Granted:
		c.maybeReleased = p
	case p.req.Verb == core.Raise && p.response.Outcome == core.Granted:
		c.maybeRaised = true
	}
}

// accountForStrays corrects the response of the call's final decision.
func (c *call) accountForStrays(p *plan) {
	a := &p.response
	voteIsGone := a.Outcome == core.NotHeld && !a.Forced
	switch {
	case c.maybeReleased != nil && voteIsGone && !c.maybeReleased.expiredIn(p.before):
		a.Outcome = core.Granted // the vote is gone, and neither a takeover nor an expiry explains that
	case a.Clean && c.req.Verb != core.Release && c.leases.hasStray(c.id):
		a.Clean = false // makes the owner release
	}
}

// expiredIn reports whether a later snapshot proves that the vote that p releases has expired. The
// counter does not say whose vote expired, so only a writer without a successor can know.
func (p *plan) expiredIn(later *snapshot) bool {
	vote, _ := p.before.vote(p.req.Owner.ID)
	wasWriter := vote != nil && vote.Mode == core.Exclusive
	return wasWriter && later.state.Last == core.PreviousExpired && later.state.Counter == vote.Token
}

// wroteRecord reports whether a request that concerns only the record failed its compares because the
// record is already as planned. Deciding again would reject a request that has ended a quarantine.
func wroteRecord(p *plan, l planLeases, reply *clientv3.TxnResponse) bool {
	if p.req.Key != "" {
		return false
	}
	found := keysOf(reply.Responses[0])
	return len(found) == 1 && string(found[0].Value) == p.recordText(l)
}

// addStray records that an acquisition of the owner has a stray, whose leases last for at most keep.
// The owner's next request must read, and its lease is never reused.
func (m *leases) addStray(id voteID, keep time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := m.entry(id, lease{seconds: seconds(keep), renewed: time.Now()}) // determines when the entry is dropped
	v.snap = nil
	v.late, v.stray = true, true
}

func (m *leases) hasStray(id voteID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.votes[id] != nil && m.votes[id].stray
}
