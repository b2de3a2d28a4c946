package fanout

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// Stragglers tracks the calls that continue after their operation has returned, so that a shutdown can end them. For
// example, a lookup returns once two of three stores have responded. The third call keeps running, because canceling it
// could cost that store its connection, but it must not outlive the Locker. The zero value is ready to use.
type Stragglers struct {
	mu     sync.Mutex
	closed bool
	groups map[*Group]struct{}
}

// Group holds the calls of one operation.
type Group struct {
	owner  *Stragglers
	cancel context.CancelFunc
	done   chan struct{} // closed when the operation and all of its calls have returned

	// The following fields are guarded by the owner's mutex.
	running int
	left    bool
}

// Begin returns a group and the context for its calls. The caller must call [Group.Leave].
func (s *Stragglers) Begin(ctx context.Context) (context.Context, *Group) {
	ctx, cancel := context.WithCancel(ctx)
	return ctx, &Group{owner: s, cancel: cancel, done: make(chan struct{})}
}

// Go runs a call on a new goroutine. It must not be called after Leave.
func (g *Group) Go(call func()) {
	g.update(func() { g.running++ })
	go func() { // ends with the call, at the latest when Close cancels it
		defer g.update(func() { g.running-- })
		call()
	}()
}

// Leave records that the operation no longer needs its calls.
func (g *Group) Leave() { g.update(func() { g.left = true }) }

func (g *Group) update(change func()) {
	s := g.owner
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	switch {
	case !g.left: // the operation is still using its calls
	case g.running == 0:
		delete(s.groups, g)
		g.cancel()
		close(g.done)
	case s.closed:
		g.cancel()
	case s.groups == nil:
		s.groups = map[*Group]struct{}{g: {}}
	default:
		s.groups[g] = struct{}{}
	}
}

// cancelGrace is how long a canceled call may take to return. One that takes longer ignores the
// cancellation, and may run until its timeout.
const cancelGrace = 50 * time.Millisecond

// Close cancels the calls of the operations that have returned. An operation that is still running is
// not affected until it returns. The function wait waits briefly for the canceled calls, unless ctx is done.
func (s *Stragglers) Close() (wait func(ctx context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	var running []*Group
	for g := range s.groups {
		g.cancel()
		running = append(running, g)
	}
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, cancelGrace)
		defer cancel()
		for _, g := range running {
			_ = delay.UntilClosed(ctx, g.done)
		}
	}
}
