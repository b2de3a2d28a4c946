package demo

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/stores/memstore"
)

// node is an in-memory store that can be killed. Like Redis without persistence, it loses its data
// on restart. Package storetest can inject such faults too, but is slow to build.
type node struct {
	*memstore.Store
	down        atomic.Bool
	restartedAt time.Time // belongs to the goroutine that injects faults
	onRecovery  func()    // called when a client ends the quarantine; may be nil

	mu          sync.Mutex
	quarantined bool
}

var errDown = quorum.Undelivered(errors.New("the store is down"))

func (n *node) isQuarantined() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.quarantined
}

// unavailable reports whether the node is down or quarantined. A restart counts for a minimum time,
// so that a seed's faults rarely depend on how soon a client ends the quarantine.
func (n *node) unavailable() bool {
	return n.down.Load() || n.isQuarantined() || time.Since(n.restartedAt) < lockTTL+500*time.Millisecond
}

func (n *node) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if n.down.Load() {
		return quorum.Grant{}, errDown
	}
	return n.Store.Acquire(ctx, r)
}

func (n *node) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if n.down.Load() {
		return quorum.Grant{}, errDown
	}
	return n.Store.Extend(ctx, r)
}

func (n *node) Release(ctx context.Context, r quorum.Request) error {
	if n.down.Load() {
		return errDown
	}
	return n.Store.Release(ctx, r)
}

func (n *node) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	if n.down.Load() {
		return quorum.State{}, errDown
	}
	return n.Store.Inspect(ctx, r)
}

func (n *node) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	if n.down.Load() {
		return quorum.Step{}, errDown
	}
	return n.Store.ReadStep(ctx, r)
}

func (n *node) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	if n.down.Load() {
		return errDown
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.Store.Raise(ctx, r, o); err != nil {
		return err
	}
	if n.quarantined && n.onRecovery != nil {
		n.onRecovery()
	}
	n.quarantined = false
	return nil
}

// nodes are the stores of the demo. One goroutine kills and restarts them.
type nodes struct {
	list              []*node
	killed, restarted int
}

func startNodes(c clock.Clock, names ...string) *nodes {
	all := &nodes{}
	for _, name := range names {
		all.list = append(all.list, &node{Store: memstore.New(name, memstore.Forgetful(), memstore.WithClock(c))})
	}
	return all
}

func (all *nodes) kill(n *node) {
	n.down.Store(true)
	all.killed++
}

func (all *nodes) restartEmpty(n *node) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Restart(false)
	n.quarantined, n.restartedAt = true, time.Now()
	n.down.Store(false)
	all.restarted++
}

// isFromQuarantine reports whether a vote is that of a quarantined node. Such a node records a lease
// that already has a quorum, but takes no part in granting it. all is nil if the user supplied the stores.
func (all *nodes) isFromQuarantine(v quorum.Vote) bool {
	return all != nil && slices.ContainsFunc(all.list, func(n *node) bool { return n.Name() == v.Store && n.isQuarantined() })
}

// open combines the nodes for one worker.
func (all *nodes) open(context.Context) (quorum.Store, error) {
	var stores []quorum.Store
	for _, n := range all.list {
		stores = append(stores, n)
	}
	return quorum.Combine(quorum.Consensus(), stores...)
}

// injectFaults kills and restarts nodes until ctx is done. At most a minority is down or
// quarantined at any time, so the others always retain the highest token.
func (all *nodes) injectFaults(ctx context.Context, random *rand.Rand, screen *screen) {
	for {
		delay.Sleep(ctx, 200*time.Millisecond+time.Duration(random.Int64N(int64(400*time.Millisecond))))
		if ctx.Err() != nil {
			return
		}
		n := all.list[random.IntN(len(all.list))]
		switch {
		case n.down.Load():
			all.restartEmpty(n)
			screen.event("store %s restarted without its data and is quarantined: it cannot vote", n.Name())
		case !n.unavailable() && all.unavailable() < (len(all.list)-1)/2:
			all.kill(n)
			screen.event("store %s killed", n.Name())
		}
	}
}

func (all *nodes) unavailable() int {
	count := 0
	for _, n := range all.list {
		if n.unavailable() {
			count++
		}
	}
	return count
}
