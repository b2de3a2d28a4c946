package quorum

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// A client that requests a lock again just after releasing it finds no holder, so nothing in the response
// tells it how rarely the other waiters poll by now. This file passes the hold on to that next lease.

// endedHold describes the latest release on stores whose waiters get no notifications.
type endedHold struct {
	key  string
	took time.Duration
	at   clock.Instant
}

// noteEndedHold records the release of the lease. The caller holds the driver's lock.
func (l *Lease) noteEndedHold(now clock.Instant) {
	if b := l.backend(); slices.ContainsFunc(b.set.members, missesNotifications) {
		b.endedHold.Store(&endedHold{l.Key(), now.Sub(l.started), now})
	}
}

// followEndedHold tells a new lease about a hold of its key that has just ended.
func (l *Lease) followEndedHold(now clock.Instant) {
	const longestPoll = time.Second // after which every waiter has noticed the release
	if h := l.backend().endedHold.Load(); h != nil && h.key == l.Key() && now.Sub(h.at) < longestPoll {
		l.machine.FollowHold(h.took)
	}
}
