// Package leftovers tracks and removes the votes that a client no longer uses: those of a release or a rollback that a
// store has not acknowledged. For example, two of three stores are unreachable when a lock is released. Once they are
// back, their votes would block the lock for the rest of its TTL.
//
// A lease reports its release to a [Registry], and retries it until ReleaseLimit. The Registry then
// takes over until the votes have expired. A store rejects other attempts on the key in the meantime,
// so an attempt asks the Registry whether it may have met such a vote, and waits for its removal.
//
// A vote is left to expire if it does not block the lock after ReleaseLimit, if the Locker has been
// closed or has completed a membership change, if too many releases are waiting for its store, or if
// its lease came from Resume.
//
// No operation scans the releases of other keys.
package leftovers

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/engine/driver"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Config connects a Registry to a set of stores.
type Config struct {
	Stores     int
	Transport  driver.Transport
	Stragglers *fanout.Stragglers // runs the requests, and ends them at shutdown
	Removed    func(key string)   // called when a request of the Registry has removed a vote
}

// Registry holds the unacknowledged releases of one set of stores. Its methods, except for Await, do
// not block and call only the functions that are passed to them, so the caller may hold the lock of a driver.
type Registry struct {
	config Config
	latest atomic.Uint64 // the Mark of the newest release; written under mu
	listed atomic.Int64  // the number of releases that are pending in some store; written under mu

	mu      sync.Mutex
	stores  []store
	changed map[string]chan struct{} // by key; closed when one of its votes is removed
	spare   []*Release               // reused, so that an ordinary release allocates nothing
	closed  bool

	remembered []*Release
	sweeper    *time.Timer // not nil while a release is remembered
}

const maxSpare = 128

// store is the part of a Registry that concerns one store.
type store struct {
	oldest map[string]*Release // by key; its links form a ring of the key's releases, in the order of their marks
	retries
}

// Release is one unacknowledged release. Its fields are guarded by the Registry's mutex.
type Release struct {
	votes     core.Leftovers
	links     []link // by store
	mark      Mark
	expiry    time.Time // set once its lease has given up
	hurried   core.Mask // the stores to which Hurry has a request in flight
	frozen    bool      // see [Registry.Freeze]
	orphaned  bool      // see [Registry.Update]
	hadFailed bool      // the Registry's requests may refer to it, so it is not reused
}

// abandon records that the lease has given up, and keeps the release for d.
func (r *Release) abandon(d time.Duration) {
	r.expiry = time.Now().Add(d)
	r.votes.Failed, r.hadFailed = r.votes.Stores, true
}

func (r *Release) isAbandoned() bool { return !r.expiry.IsZero() }

// voteLifetime allows for Consul, which can take twice the TTL to expire a vote.
func voteLifetime(r *Release) time.Duration { return 2 * r.votes.TTL }

type link struct{ previous, next *Release }

// Mark orders releases by the time at which they began.
type Mark uint64

// New returns an empty Registry. It runs goroutines only while it retries a release.
func New(c Config) *Registry { return &Registry{config: c, stores: make([]store, c.Stores)} }

// Mark returns a value that selects the releases that have begun so far.
func (g *Registry) Mark() Mark { return Mark(g.latest.Load()) }

// Update records the progress of a release, and returns the value to pass as r the next time. r is nil
// at first. orphaned means that no caller of Release is waiting for it, so the lock should be free.
func (g *Registry) Update(r *Release, votes core.Leftovers, orphaned bool) *Release {
	if r == nil && votes.Stores == 0 {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if r == nil {
		r = g.add(votes)
	}
	g.remove(r, r.votes.Stores&^votes.Stores)
	r.votes.Failed |= votes.Failed
	r.votes.Queued = votes.Queued
	r.votes.Outvoted |= votes.Outvoted
	r.votes.Grant.Add(votes.Grant)
	r.hadFailed = r.hadFailed || votes.Failed != 0
	r.orphaned = r.orphaned || orphaned
	if votes.Stores != 0 {
		return r
	}
	if !r.hadFailed && len(g.spare) < maxSpare {
		*r = Release{links: r.links}
		g.spare = append(g.spare, r)
	}
	return nil
}

// add lists a release under its key. Like all unexported methods without further remark, it requires
// the caller to hold mu.
func (g *Registry) add(votes core.Leftovers) (r *Release) {
	if last := len(g.spare) - 1; last >= 0 {
		r, g.spare = g.spare[last], g.spare[:last]
	} else {
		r = &Release{links: make([]link, len(g.stores))}
	}
	r.votes, r.mark = votes, Mark(g.latest.Add(1))
	g.listed.Add(1)
	for i := range g.stores {
		if votes.Stores.Has(i) {
			g.link(r, i)
		}
	}
	return r
}

func (g *Registry) link(r *Release, i int) {
	s := &g.stores[i]
	if oldest := s.oldest[r.votes.Key]; oldest != nil {
		newest := oldest.links[i].previous
		r.links[i] = link{newest, oldest}
		newest.links[i].next, oldest.links[i].previous = r, r
		return
	}
	if s.oldest == nil {
		s.oldest = map[string]*Release{}
	}
	s.oldest[r.votes.Key], r.links[i] = r, link{r, r}
}

// remove forgets the votes of a release in the given stores, and wakes the attempts that wait for its key.
func (g *Registry) remove(r *Release, stores core.Mask) {
	stores &= r.votes.Stores
	if stores == 0 {
		return
	}
	for i := range g.stores {
		if stores.Has(i) {
			g.unlink(r, i)
		}
	}
	r.votes.Stores &^= stores
	if r.votes.Stores == 0 {
		g.listed.Add(-1)
	}
	if changed := g.changed[r.votes.Key]; changed != nil {
		close(changed)
		delete(g.changed, r.votes.Key)
	}
}

func (g *Registry) unlink(r *Release, i int) {
	oldest, own := g.stores[i].oldest, r.links[i]
	own.previous.links[i].next, own.next.links[i].previous = own.next, own.previous
	r.links[i] = link{}
	if own.next == r {
		delete(oldest, r.votes.Key)
	} else if oldest[r.votes.Key] == r {
		oldest[r.votes.Key] = own.next
	}
}

// Pending lists the stores that have not acknowledged some release of a key. Each store is classified
// by its oldest such release.
type Pending struct {
	All      core.Mask
	Orphaned core.Mask // see [Registry.Update]
	Failed   core.Mask // the release has failed or timed out there
	Queued   core.Mask // the release removes only a queue entry there
	Frozen   core.Mask // see [Registry.Freeze]
}

// Pending returns the state of the releases of key up to mark.
func (g *Registry) Pending(key string, mark Mark) Pending {
	if g.listed.Load() == 0 {
		return Pending{}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.pending(key, mark)
}

func (g *Registry) pending(key string, mark Mark) (p Pending) {
	for i := range g.stores {
		r := g.stores[i].oldest[key]
		if r == nil || r.mark > mark {
			continue
		}
		p.All = p.All.With(i)
		if r.frozen {
			p.Frozen = p.Frozen.With(i)
		}
		if r.votes.Queued.Has(i) {
			p.Queued = p.Queued.With(i)
		}
		if r.orphaned {
			p.Orphaned = p.Orphaned.With(i)
		}
		if r.votes.Failed.Has(i) {
			p.Failed = p.Failed.With(i)
		}
	}
	return p
}

// hurriesPerWait is how often Await repeats a release that keeps failing.
const hurriesPerWait = 4

// Wait describes the releases for which an attempt waits.
type Wait struct {
	Key    string
	Mark   Mark
	Stores core.Mask                    // in which to hurry them
	Enough func(pending core.Mask) bool // reports whether the attempt can proceed
	Limit  time.Duration
	Abort  <-chan struct{}
}

// Await waits until w.Enough returns true, and reports whether that has happened in time.
func (g *Registry) Await(ctx context.Context, w Wait) bool {
	ctx, cancel := context.WithTimeout(ctx, w.Limit)
	defer cancel()
	again := time.NewTicker(max(w.Limit/hurriesPerWait, time.Millisecond))
	defer again.Stop()
	g.Hurry(w.Key, w.Stores)
	for {
		pending, changed := g.watch(w.Key, w.Mark)
		if w.Enough(pending) {
			return true
		}
		select {
		case <-changed:
		case <-again.C:
			g.Hurry(w.Key, w.Stores)
		case <-ctx.Done():
			return false
		case <-w.Abort:
			return false
		}
	}
}

// watch returns the pending stores, and a channel that is closed when they may have changed. It takes mu.
func (g *Registry) watch(key string, mark Mark) (core.Mask, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	pending := g.pending(key, mark).All
	if pending != 0 && g.changed[key] == nil {
		if g.changed == nil {
			g.changed = map[string]chan struct{}{}
		}
		g.changed[key] = make(chan struct{})
	}
	return pending, g.changed[key]
}
