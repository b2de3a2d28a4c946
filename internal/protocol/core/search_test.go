package core_test

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// The exhaustive search runs the production Quorum of a few clients against three model stores, and tries every
// order of events. A scope bounds the clients and the faults; exhaustive_test.go and mutant_test.go list the scopes.
// From each state, the search plays every possible move, and continues with the states that it has not seen.
//
//	search_state_test.go  the state and its hash
//	search_moves_test.go  the moves that are possible in a state
//	search_play_test.go   the effect of a move
//	search_check_test.go  the invariants
//
// The stores' clocks are frozen. A client's clock advances, and a vote expires, only as part of a move.

const (
	nodes      = 3                // number of stores
	maxClients = 3                // maximum number of clients
	tick       = time.Millisecond // the time that passes before a round or a mode change
	leaseTTL   = 10 * time.Second
	limit      = time.Second // call timeout
)

const key = "k"

// scope defines the clients and the possible faults of one search.
type scope struct {
	name     string
	order    core.Order
	modes    []core.Mode        // one per client
	counters [nodes]int64       // the initial counter of each store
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
	young          bool // client A initially holds the lock, and the last store has never had its vote
	forces         bool // client B uses Force
	counterDropped bool // that store has also dropped the counter
	replay         bool // A's request for its vote at the second store may arrive again
	renews         bool // only client A renews, and the search ends when it has done so
	aboveToken     *int // counts the repairs above the lease's token
	bugs           core.Bugs
	mutate         func(*model.KeyState, *core.Request) // injects a bug into the model
}

// lastAttempt returns the number of the last attempt that client i may make.
func (sc *scope) lastAttempt(i int) uint32 { return max(sc.attempts[i], 1) }

func (sc *scope) isFaulty(i int) bool { return sc.faulty == 0 || sc.faulty.Has(i) }

// mayExtend reports whether client i renews its lease.
func (sc *scope) mayExtend(i int) bool {
	if sc.renews {
		return i == 0
	}
	return sc.isFaulty(i)
}

// symmetric reports whether client i and the one before it differ in name only.
func (sc *scope) symmetric(i int) bool {
	if i == 0 {
		return false
	}
	return sc.modes[i] == sc.modes[i-1] && sc.lastAttempt(i) == sc.lastAttempt(i-1) && sc.isFaulty(i) == sc.isFaulty(i-1)
}

// budget limits the faults and optional operations that may still happen in a run.
type budget struct {
	Unknown     int // calls that end without a response
	Late        int // timed-out requests that may arrive at any later moment
	Duplicate   int // requests that may arrive a second time at any later moment
	Undelivered int // calls that fail without being sent
	Slow        int // how often a client's calls may exceed their timeout; responses may still arrive
	Extend      int // renewals
	Expire      int // how often a client's TTL may end by its own clock
	Cancel      int // acquisitions that the caller cancels
	Release     int // holders that release the lock
	Promote     int // promotions
	Demote      int // demotions, except those that undo a promotion
	Backfill    int // backfills between or during rounds
	Drop        int // counters that are dropped because the high-water mark has passed them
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
	s := searcher{scope: sc, bound: bound, seen: map[uint64]struct{}{}}
	s.visit(sc.start())
	return len(s.seen), s.truncated, s.violation
}

// searcher is the progress of a depth-first search.
type searcher struct {
	scope     *scope
	bound     int
	seen      map[uint64]struct{}
	path      []move // from the initial state to the current one
	truncated bool   // there are more than bound states
	violation *counterexample
}

// visit tries every move from st, until the search ends.
func (s *searcher) visit(st *state) {
	for _, m := range st.moves(s.scope) {
		s.path = append(s.path, m)
		s.try(st, m)
		s.path = s.path[:len(s.path)-1]
		if s.violation != nil || s.truncated {
			return
		}
	}
}

// try plays a move, checks the resulting state, and visits it if it is new.
func (s *searcher) try(st *state, m move) {
	next, err := st.play(s.scope, m)
	if err == nil && s.scope.cleanup {
		err = next.checkCleanup(s.scope)
	}
	if err != nil {
		s.violation = &counterexample{err, slices.Clone(s.path)}
		return
	}
	hash := next.hash()
	if _, known := s.seen[hash]; known {
		return
	}
	if len(s.seen) >= s.bound {
		s.truncated = true
		return
	}
	s.seen[hash] = struct{}{}
	s.visit(next)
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

// letter returns a client's name in traces.
func letter(client int) string { return string(rune('A' + client)) }
