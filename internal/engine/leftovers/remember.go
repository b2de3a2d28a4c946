package leftovers

import (
	"slices"
	"time"
)

// This file keeps the releases that are not retried in the background, so that an attempt still
// recognizes their votes.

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

// Freeze keeps a release that must not be repeated. Nothing shows when its votes end, and other holders
// are mistaken for them, so it is kept for only one TTL.
func (g *Registry) Freeze(r *Release) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r.frozen = true
	g.remember(r, r.votes.TTL)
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
