package waiters

import (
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

// EndedHolds is a ring of the latest releases. It is safe for concurrent use, but Find may miss a release.
type EndedHolds struct {
	added atomic.Uint64
	ring  [64]atomic.Pointer[endedHold]
}

func (e *EndedHolds) at(n uint64) *atomic.Pointer[endedHold] { return &e.ring[n%uint64(len(e.ring))] }

// Add records the release of a key that was held for took.
func (e *EndedHolds) Add(now clock.Instant, key string, took time.Duration) {
	e.at(e.added.Add(1)).Store(&endedHold{key, took, now})
}

// Find returns the end and length of the latest hold of key whose end other waiters may not have noticed yet.
func (e *EndedHolds) Find(now clock.Instant, key string) (ended clock.Instant, took time.Duration, found bool) {
	const longestPoll = time.Second
	latest := e.added.Load()
	for back := range min(latest, uint64(len(e.ring))) {
		if h := e.at(latest - back).Load(); h != nil && h.key == key && now.Sub(h.at) < longestPoll {
			return h.at, h.took, true
		}
	}
	return 0, 0, false
}
