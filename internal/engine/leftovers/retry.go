package leftovers

import (
	"context"
	"maps"
	"time"

	"github.com/quorumlock/quorum/internal/engine/driver"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file repeats the releases that have failed, because their votes may block a lock until they expire. The backoff
// belongs to the store and not to a release. For example, a store that is down with 10,000 such votes gets about one
// request a second. Once it is back, each success allows one more concurrent request. Hurry bypasses the backoff for a
// key that an attempt needs now.

const (
	maxQueued   = 200_000 // per store; further votes are left to expire
	maxInFlight = 16      // per store, and as many again for Hurry
	pauseMin    = 250 * time.Millisecond
	pauseMax    = time.Second
)

// retries is the state of the requests to one store.
type retries struct {
	queue     []*Release // taken over and not in flight; some may have been acknowledged since
	inFlight  int        // requests from queue
	successes int        // since the latest failure
	pause     time.Duration
	paused    *time.Timer // not nil while queue has to wait
	err       error       // of the latest request

	urgent  []string // the keys that were passed to Hurry
	hurried int      // requests for those keys that are in flight
}

// TakeOver retries a release that its lease has given up on, until the votes have expired.
func (g *Registry) TakeOver(r *Release) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.isAbandoned() {
		return
	}
	r.abandon(voteLifetime(r))
	for i := range g.stores {
		if r.votes.Stores.Has(i) {
			g.enqueue(r, i)
			g.sendQueued(i)
		}
	}
}

func (g *Registry) enqueue(r *Release, i int) {
	if s := &g.stores[i]; len(s.queue) < maxQueued && !g.closed {
		s.queue = append(s.queue, r)
	} else {
		g.remove(r, core.Mask(0).With(i))
	}
}

// sendQueued sends as many queued releases as the backoff of store i allows.
func (g *Registry) sendQueued(i int) {
	s, now := &g.stores[i], time.Now()
	for len(s.queue) > 0 && s.paused == nil && s.inFlight < min(1+s.successes, maxInFlight) {
		r := s.queue[0]
		s.queue[0], s.queue = nil, s.queue[1:]
		if now.After(r.expiry) {
			g.remove(r, core.Mask(0).With(i))
		}
		if r.votes.Stores.Has(i) {
			s.inFlight++
			g.send(r, i, g.finishQueued)
		}
	}
	if drained := s.queue != nil && len(s.queue) == 0 && s.inFlight == 0; drained {
		s.queue, s.successes = nil, 0
		s.oldest = maps.Collect(maps.All(s.oldest)) // a map does not shrink by itself
	}
}

func (g *Registry) finishQueued(r *Release, i int, acknowledged bool) {
	s := &g.stores[i]
	s.inFlight--
	if acknowledged {
		s.successes, s.pause = s.successes+1, 0
	} else {
		g.enqueue(r, i) // at the end, so that a key that keeps failing does not starve the others
		g.backOff(i)
	}
	g.sendQueued(i)
}

func (g *Registry) backOff(i int) {
	s := &g.stores[i]
	s.successes = 0
	if s.paused != nil || g.closed {
		return
	}
	s.pause = min(max(2*s.pause, pauseMin), pauseMax)
	s.paused = time.AfterFunc(s.pause, func() { // ends immediately; Close stops the timer
		g.mu.Lock()
		defer g.mu.Unlock()
		s.paused = nil
		g.sendQueued(i)
	})
}

// Hurry repeats the failed releases of key now, because the stores are responding and an attempt needs
// the key. It never duplicates a release that has not failed, whose lease would take the missing vote
// for a lost lock.
func (g *Registry) Hurry(key string, stores core.Mask) {
	if g.listed.Load() == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	stores &= g.pending(key, g.Mark()).Failed
	for i := range g.stores {
		if s := &g.stores[i]; stores.Has(i) && len(s.urgent) < maxQueued && !g.closed {
			s.urgent = append(s.urgent, key)
			g.sendUrgent(i)
		}
	}
}

func (g *Registry) sendUrgent(i int) {
	s := &g.stores[i]
	for len(s.urgent) > 0 && s.hurried < maxInFlight {
		key := s.urgent[0]
		s.urgent = s.urgent[1:]
		if r := g.nextToHurry(key, i); r != nil {
			s.urgent = append(s.urgent, key) // the keys take turns
			s.hurried, r.hurried = s.hurried+1, r.hurried.With(i)
			g.send(r, i, g.finishUrgent)
		}
	}
	if len(s.urgent) == 0 {
		s.urgent = nil
	}
}

// nextToHurry returns the oldest failed release of key for which Hurry has no request in flight, or nil.
func (g *Registry) nextToHurry(key string, i int) *Release {
	oldest := g.stores[i].oldest[key]
	for r := oldest; r != nil; r = r.links[i].next {
		if r.votes.Failed.Has(i) && !r.hurried.Has(i) && !r.frozen {
			return r
		}
		if r.links[i].next == oldest {
			break
		}
	}
	return nil
}

func (g *Registry) finishUrgent(r *Release, i int, acknowledged bool) {
	s := &g.stores[i]
	s.hurried, r.hurried = s.hurried-1, r.hurried.Without(i)
	if !acknowledged {
		s.urgent = nil // the attempts that still wait will call Hurry again
	}
	g.sendUrgent(i)
}

// send starts a request, and calls finish under mu when it has ended.
func (g *Registry) send(r *Release, i int, finish func(r *Release, i int, acknowledged bool)) {
	request := r.votes.Request()
	ctx, call := g.config.Stragglers.Begin(context.Background())
	defer call.Leave()
	call.Go(func() { // exits when the store has responded or timed out
		ctx, cancel := context.WithTimeout(ctx, request.Limit)
		defer cancel()
		reply := g.config.Transport.Send(driver.Abortable(ctx), i, request)
		a := reply.Response
		acknowledged := a.Outcome == core.Granted || a.Outcome == core.NotHeld || a.QuorumReleased
		g.mu.Lock()
		g.stores[i].err = reply.Err
		if acknowledged {
			g.stores[i].err = nil
			g.remove(r, core.Mask(0).With(i))
		}
		finish(r, i, acknowledged)
		g.mu.Unlock()
		if a.Outcome == core.Granted {
			g.config.Removed(request.Key)
		}
	})
}

// Err returns the error of the Registry's latest request to a store.
func (g *Registry) Err(store int) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stores[store].err
}

// Close stops the retries, and leaves the remaining votes to expire.
func (g *Registry) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	if g.sweeper != nil {
		g.sweeper.Stop()
	}
	for i := range g.stores {
		s := &g.stores[i]
		if s.paused != nil {
			s.paused.Stop()
		}
		for _, r := range s.queue {
			g.remove(r, core.Mask(0).With(i))
		}
		s.queue, s.urgent = nil, nil
	}
}
