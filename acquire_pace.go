package quorum

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// A client that requests a lock again just after releasing it finds no holder, so nothing in the response
// tells it how rarely the other waiters poll by now. This file passes the hold on to that next lease.

// endedHold describes a release on stores whose waiters get no notifications.
type endedHold struct {
	key  string
	took time.Duration
	at   clock.Instant
}

// endedHolds is a ring of the latest releases. It is safe for concurrent use, but find may miss a release.
type endedHolds struct {
	added atomic.Uint64
	ring  [64]atomic.Pointer[endedHold]
}

func (e *endedHolds) at(n uint64) *atomic.Pointer[endedHold] { return &e.ring[n%uint64(len(e.ring))] }

func (e *endedHolds) add(h *endedHold) { e.at(e.added.Add(1)).Store(h) }

// find returns the latest release of key that other waiters may not have noticed yet, or nil.
func (e *endedHolds) find(now clock.Instant, key string) *endedHold {
	const longestPoll = time.Second
	latest := e.added.Load()
	for back := range min(latest, uint64(len(e.ring))) {
		if h := e.at(latest - back).Load(); h != nil && h.key == key && now.Sub(h.at) < longestPoll {
			return h
		}
	}
	return nil
}

// noteEndedHold records the release of the lease. The caller holds the driver's lock.
func (l *Lease) noteEndedHold(now clock.Instant) {
	if b := l.backend(); slices.ContainsFunc(b.set.members, missesNotifications) {
		b.endedHolds.add(&endedHold{l.Key(), now.Sub(l.started), now})
	}
}

// followEndedHold tells a new lease about a hold of its key that has just ended.
func (l *Lease) followEndedHold(now clock.Instant) {
	if h := l.backend().endedHolds.find(now, l.Key()); h != nil {
		l.machine.FollowHold(h.took)
	}
}
