package leftovers

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file keeps the unacknowledged releases that are not retried in the background. For example, a release has reached
// two of three stores, so the lock is free and the vote in the third does no harm. If one of the two then fails, that
// vote rejects the Locker's next attempt. The attempt must recognize it as its own, to have it removed.

const (
	maxRemembered = 10_000
	sweepInterval = time.Second
)

// Remember keeps a release whose votes do not block the lock at present. Only [Registry.Hurry] repeats it.
func (g *Registry) Remember(r *Release) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.remember(r, voteLifetime(r))
}

// Freeze keeps a release that must not be repeated. No acknowledgement will show when its votes end, so
// it is kept for only one TTL, or until a rejection shows a later holder.
func (g *Registry) Freeze(r *Release) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r.frozen = true
	g.remember(r, r.votes.TTL)
}

// supersede forgets the frozen votes of key in the stores whose counter shows that they have admitted a later holder.
// It takes mu.
func (g *Registry) supersede(key string, counter Counters) {
	frozen := g.Pending(key, g.Mark()).Frozen
	for i := range g.stores {
		if frozen.Has(i) {
			g.supersedeIn(key, i, counter(i))
		}
	}
}

// supersedeIn is supersede for one store. It takes mu.
func (g *Registry) supersedeIn(key string, store int, counter int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	oldest := g.stores[store].oldest
	for r := oldest[key]; r != nil && r.frozen && r.votes.Token < counter; r = oldest[key] {
		g.remove(r, core.Mask(0).With(store))
	}
}

func (g *Registry) remember(r *Release, d time.Duration) {
	if r.isAbandoned() {
		return
	}
	r.abandon(d)
	if len(g.remembered) == maxRemembered || g.closed {
		g.remove(r, r.votes.Stores)
		return
	}
	g.remembered = append(g.remembered, r)
	if g.sweeper == nil {
		g.sweeper = time.AfterFunc(sweepInterval, g.sweep) // ends immediately; Close stops the timer
	}
}

// sweep forgets the remembered releases that have expired or been acknowledged. It takes mu.
func (g *Registry) sweep() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	for _, r := range g.remembered {
		if now.After(r.expiry) {
			g.remove(r, r.votes.Stores)
		}
	}
	g.remembered = slices.DeleteFunc(g.remembered, func(r *Release) bool { return r.votes.Stores == 0 })
	if len(g.remembered) == 0 || g.closed {
		g.remembered, g.sweeper = nil, nil
	} else {
		g.sweeper.Reset(sweepInterval)
	}
}
