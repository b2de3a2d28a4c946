package partition

import (
	"context"
	"time"

	"github.com/quorumlock/quorum"
)

// A crashed member stays listed until its lease expires, and its share has no owner meanwhile. If every
// start of a crash loop got a share, those shares would add up and starve the healthy members. A new
// member therefore gets none until it has stayed alive for probationTime, and until every member that
// had a share at its start has renewed its lease or is gone. The latter includes its own predecessor,
// so a crash loop has at most one share, however long each process lives. If none of those members
// renews, no healthy one is left to protect, and the new member does not leave partitions without an owner.
//
// Only the new member applies these rules. The others give no share to an empty ID.

const (
	probationTime = 5 * time.Second
	startupTime   = 2 * time.Second // until a member of a new group has acquired its partitions
	renewalLimit  = 5 * time.Second // the longest interval between two renewals of a member's listing
	expirySlack   = 2 * time.Second // an expiry can appear to move this far without a renewal
)

// probation is the evidence that a new member collects. Only the goroutine of Run uses it.
type probation struct {
	ends     time.Time          // zero until the member has seen the group
	unproven map[string]bool    // the owners of the listings with a share that it saw first, until they renew
	expiries map[vote]time.Time // as first read
}

// vote is a listing in one store. Expiries in different stores cannot be compared, because the last
// renewal of a crashed member may have reached only some of them.
type vote struct{ store, owner string }

// admit ends the probation if the listed members allow that. There is none if no member has work to
// lose, so members that start together divide the partitions without moving any.
func (m *member) admit(ctx context.Context, listed []quorum.Holder) {
	now, p := time.Now(), &m.probation
	sharing, working := map[string]bool{}, false // sharing has the owners of the listings with a share
	for _, h := range listed {
		if id, owned, ok := m.parseLabel(h.Label); ok && id != "" {
			sharing[h.Owner] = true
			established := id < idPrefix(now.Add(-startupTime)) // it may be between two short calls
			working = working || owned.Sign() > 0 || established
		}
	}
	switch {
	case !working:
		m.admitted.Store(true)
	case p.ends.IsZero():
		p.ends = now.Add(probationTime)
		p.unproven = sharing
		p.expiries = map[vote]time.Time{}
		m.findRenewals(ctx)
	case !now.Before(p.ends):
		m.findRenewals(ctx)
		unproven := p.countUnproven(sharing)
		allCrashed := unproven == len(sharing) && now.Sub(p.ends) >= expirySlack
		m.admitted.Store(unproven == 0 || (allCrashed && m.hasUnowned(listed)))
	}
}

// hasUnowned reports whether some partition is in none of the other members' labels.
func (m *member) hasUnowned(listed []quorum.Holder) bool {
	_, _, taken := m.plan(m.peers(sortedLabels(listed)))
	return countPartitions(taken) < len(m.partitions)
}

// findRenewals records the listings that have been renewed since its first call. A store that cannot
// tell the time left reports a constant, which counts as a renewal.
func (m *member) findRenewals(ctx context.Context) {
	now, p := time.Now(), &m.probation
	status, err := m.locks.Inspect(ctx, m.membersKey())
	if err != nil {
		return // the next round tries again
	}
	for _, s := range status.Stores {
		for _, h := range s.State.Holders {
			v, expiry := vote{s.Name, h.Owner}, now.Add(h.Left)
			switch first, seen := p.expiries[v]; {
			case !seen:
				p.expiries[v] = expiry
			case expiry.Sub(first) > expirySlack:
				delete(p.unproven, h.Owner)
			}
		}
	}
}

// countUnproven returns how many of the owners may have crashed before this member started.
func (p *probation) countUnproven(owners map[string]bool) (n int) {
	for owner := range owners {
		if p.unproven[owner] {
			n++
		}
	}
	return n
}

// limit shortens a pause so that a round takes place when the probation can first end.
func (p *probation) limit(pause time.Duration) time.Duration {
	if left := time.Until(p.ends); left > 0 {
		return min(pause, left)
	}
	return pause
}
