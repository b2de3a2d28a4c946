package core_test

import (
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/model"
)

const (
	nodes      = 3
	maxClients = 3 // maximum number of clients
	tick       = time.Millisecond
	leaseTTL   = 10 * time.Second
	limit      = time.Second // call timeout
)

const key = "k"

// scope defines the clients and the possible faults of one search.
type scope struct {
	name     string
	order    core.Order
	modes    []core.Mode // one per client
	counters [nodes]int64
	attempts [maxClients]uint32 // per client; 0 means 1
	faulty   core.Mask          // the clients whose calls may fail; empty means all
	left     budget
	// earlyExpiry lets a vote expire at any point. Otherwise it cannot expire before its client's
	// clock reaches the TTL.
	earlyExpiry    bool
	exclusion      bool // check mutual exclusion
	release        bool // deliver releases; otherwise they are lost, which is equivalent if votes may expire at any point
	cleanup        bool // check that nothing is left behind
	voteMissing    bool // client A initially holds the lock, but its vote at the first store has expired
	counterDropped bool // that store has also dropped the counter
	replay         bool // A's request for its vote at the second store may arrive again
	renews         bool // only client A renews, and the search ends when it has done so
	raised         *int // counts the repairs with a token that was raised
	bugs           core.Bugs
	mutate         func(*model.KeyState, *core.Request) // injects a bug into the model
}

func (sc *scope) last(i int) uint32 { return max(sc.attempts[i], 1) }

func (sc *scope) isFaulty(i int) bool { return sc.faulty == 0 || sc.faulty.Has(i) }

// symmetric reports whether client i and the one before it differ in name only.
func (sc *scope) symmetric(i int) bool {
	return i > 0 && sc.modes[i] == sc.modes[i-1] && sc.last(i) == sc.last(i-1) && sc.isFaulty(i) == sc.isFaulty(i-1)
}

// budget limits the faults that may still happen in a run.
type budget struct {
	Unknown   int // calls that end without a response
	Late      int // timed-out requests that may arrive at any later moment
	Duplicate int // requests that may arrive a second time at any later moment
	Undelivered,
	Slow, // how often a client's calls may exceed their timeout; responses may still arrive
	Extend,
	Expire, // how often a client's TTL may end by its own clock
	Cancel,
	Release, // holders that release the lock
	Promote,
	Demote, // demotions, except those that undo a promotion
	Drop int // counters that are dropped because the high-water mark has passed them
}

// counterexample is an invariant violation and the moves that lead to it.
type counterexample struct {
	err  error
	path []move
}

// search visits up to bound reachable states of a scope, and returns their number. It identifies
// states by a 64-bit hash; among ten million states, the probability of any collision is below 1
// in 100,000.
func (sc *scope) search(bound int) (states int, truncated bool, violation *counterexample) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the search allocates many short-lived states
	seen := map[uint64]struct{}{}
	var path []move
	var visit func(st *state)
	visit = func(st *state) {
		st.moves(sc, func(m move) bool {
			next, err := st.play(sc, m)
			path = append(path, m)
			defer func() { path = path[:len(path)-1] }()
			if err == nil && sc.cleanup {
				err = next.checkCleanup(sc)
			}
			if err != nil {
				violation = &counterexample{err, append([]move(nil), path...)}
				return false
			}
			h := next.hash()
			if _, known := seen[h]; known {
				return true
			}
			if len(seen) >= bound {
				truncated = true
				return false
			}
			seen[h] = struct{}{}
			visit(next)
			return violation == nil && !truncated
		})
	}
	visit(sc.start())
	return len(seen), truncated, violation
}

// trace describes a counterexample, one line per move.
func (sc *scope) trace(f *counterexample) string {
	var b strings.Builder
	st := sc.start()
	for i, m := range f.path {
		fmt.Fprintf(&b, "%3d  %s\n", i+1, m.describe(st))
		st, _ = st.play(sc, m)
	}
	fmt.Fprintf(&b, "%v", f.err)
	return b.String()
}

func letter(client int) string { return string(rune('A' + client)) }
