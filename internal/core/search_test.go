package core_test

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"runtime/debug"
	"strings"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/model"
)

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

// checkCleanup checks clients that are done: one that failed or released must have left
// nothing in a store, and one that holds the lock must count exactly the votes that are not above its token.
func (st *state) checkCleanup(sc *scope) error {
	for i := range sc.modes {
		c := &st.clients[i]
		phase := c.q.Phase()
		released := c.q.ReleaseState().Quiet
		if !c.started || !released || phase == core.PhaseAcquiring || phase == core.PhaseLost {
			continue
		}
		if active, _ := c.q.RoundState(); active {
			continue
		}
		if phase == core.PhaseHeld && st.left.Unknown < sc.left.Unknown || c.hasMessageInFlight(st, i) {
			continue
		}
		for s := range st.nodes {
			for _, v := range st.nodes[s].name.Votes {
				// A vote from before a promotion may remain at a store that the promotion
				// did not reach, until the next round repairs it.
				older := sc.left.Promote > 0 && v.Owner.Attempt < c.q.Attempt()
				if int(v.Owner.ID[0]) == i+1 && !(phase == core.PhaseHeld && (older || c.q.Votes().Has(s) == (v.Token <= c.q.Token()))) {
					return fmt.Errorf("cleanup: client %s has finished, but its vote remains at store %c", letter(i), 'a'+s)
				}
			}
		}
	}
	return nil
}

// hasMessageInFlight reports whether a message of the client is still in flight.
func (c *client) hasMessageInFlight(st *state, i int) bool {
	for s := range c.calls {
		if c.calls[s].req != nil {
			return true
		}
	}
	for _, p := range st.delayed {
		if p.req != nil && p.from == i {
			return true
		}
	}
	return false
}

// The state of the exhaustive search consists of clients that run the production Quorum, three
// model stores, and the messages between them. A state is a small value that shares unchanged
// parts with its predecessors, and each part caches the hash of its encoding.

const (
	nodes      = 3
	maxClients = 3 // maximum number of clients
	tick       = time.Millisecond
	leaseTTL   = 10 * time.Second
	limit      = time.Second // call timeout
)

var seed = maphash.MakeSeed()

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

type node struct {
	rec     *model.Record
	name    *model.KeyState
	touched bool
	hash    uint64
}

// pendingCall is a client's call to a store.
type pendingCall struct {
	seq      uint32
	sent     clock.Instant
	req      *core.Request
	response *core.Response // nil until the request was delivered
}

type client struct {
	q        *core.Quorum
	now      clock.Instant // its own time; clients share no clock
	calls    [nodes]pendingCall
	until    [nodes]clock.Instant // the time until which each store must keep the vote
	started  bool
	canceled bool  // the caller canceled the acquisition
	token    int64 // token of its last completed acquisition
	wrote    int64 // token of its last exclusive acquisition
	writer   int64 // highest token of a writer's acquisition that was complete when its own began
	any      int64 // the same for acquisitions in either mode
	stale    bool  // a higher token was held when the round in progress began
	hash     uint64
}

// envelope is a request that is still in flight after its sender stopped waiting.
type envelope struct {
	from, to int
	sent     clock.Instant
	req      *core.Request
	hash     uint64
}

type state struct {
	nodes   [nodes]node
	clients [maxClients]client
	delayed [2]envelope // filled from the left; an empty slot has no req
	left    budget
}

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

const key = "k"

func (sc *scope) last(i int) uint32 { return max(sc.attempts[i], 1) }

func (sc *scope) isFaulty(i int) bool { return sc.faulty == 0 || sc.faulty.Has(i) }

// symmetric reports whether client i and the one before it differ in name only.
func (sc *scope) symmetric(i int) bool {
	return i > 0 && sc.modes[i] == sc.modes[i-1] && sc.last(i) == sc.last(i-1) && sc.isFaulty(i) == sc.isFaulty(i-1)
}

func (sc *scope) start() *state {
	st := &state{left: sc.left}
	for i := range st.nodes {
		n := &st.nodes[i]
		rec := model.NewRecord("m", "r", 0)
		rec.Serves[0], rec.Serving = 1, 1
		n.rec, n.name = &rec, &model.KeyState{}
		if c := sc.counters[i]; c > 0 {
			*n.name = model.KeyState{Known: true, Writer: true, Counter: c, Keep: model.Time(core.CounterRest / time.Microsecond)}
		}
		n.rehash()
	}
	for i, mode := range sc.modes {
		st.clients[i].q = core.NewQuorum(core.Config{
			Rule: core.Majority(nodes), Ranking: inOrder(nodes),
			Request: core.Request{
				Key: key, Mode: mode, Order: sc.order, Set: 1,
				TTL: leaseTTL, MaxTTL: leaseTTL, Owner: core.Owner{ID: core.ID{byte(i + 1)}},
			},
			AttemptTimeout: leaseTTL, CallLimit: limit, ReleaseLimit: 5 * limit, Bugs: sc.bugs,
			Doubles: map[bool]core.Mask{true: core.Full(nodes)}[sc.left.Duplicate > 0],
		})
		st.clients[i].rehash()
	}
	if sc.voteMissing {
		st = st.acquireAlone(sc)
		st.lose(0, loseVotes)
		if sc.counterDropped {
			rec := *st.nodes[0].rec
			rec.Step = 1
			st.nodes[0].rec, st.nodes[0].name = &rec, &model.KeyState{}
		}
		st.nodes[0].rehash()
	}
	return st
}

// acquireAlone lets client A acquire the lock at every store before anything else happens.
func (st *state) acquireAlone(sc *scope) *state {
	st, _ = st.play(sc, move{action: actBegin})
	for s := 0; s < nodes; s++ {
		if st.clients[0].calls[s].req != nil {
			st, _ = st.play(sc, move{action: actExecute, node: s, keep: sc.replay && s == 1})
			st, _ = st.play(sc, move{action: actRespond, node: s})
			s = -1 // its next call may be to an earlier store
		}
	}
	return st
}

func (n *node) rehash() {
	b, _ := n.rec.AppendBinary(make([]byte, 0, 256))
	b, _ = n.name.AppendBinary(b)
	n.hash = maphash.Bytes(seed, b)
}

func (c *client) rehash() {
	b := c.q.Append(make([]byte, 0, 512), c.now)
	for i := range c.calls {
		f := &c.calls[i]
		if f.req == nil {
			b = append(b, 0)
			continue
		}
		b = appendRequest(append(b, 1), f.req)
		if a := f.response; a != nil {
			b = binary.AppendVarint(append(b, 1+byte(a.Outcome), bit(a.Clean)), a.Token)
		} else {
			b = binary.AppendVarint(append(b, 0), int64(c.now.Sub(f.sent)))
		}
	}
	for _, t := range c.until {
		b = binary.AppendVarint(b, int64(max(t.Sub(c.now), 0)))
	}
	b = append(b, bit(c.started), bit(c.canceled), bit(c.stale))
	for _, n := range []int64{c.token, c.wrote, c.writer, c.any} {
		b = binary.AppendVarint(b, n)
	}
	c.hash = maphash.Bytes(seed, b)
}

func appendRequest(b []byte, r *core.Request) []byte {
	b = append(b, byte(r.Verb), byte(r.Kind), byte(r.Owner.Attempt), bit(r.Entomb), byte(r.Mode))
	return binary.AppendVarint(b, r.Floor)
}

func bit(b bool) byte {
	if b {
		return 1
	}
	return 0
}

// hash identifies the whole state, ignoring the order of delayed requests.
func (st *state) hash() uint64 {
	h := uint64(17)
	mix := func(v uint64) { h = (h^v)*0x9e3779b97f4a7c15 ^ h>>29 }
	for i := range st.nodes {
		mix(st.nodes[i].hash)
	}
	for i := range st.clients {
		mix(st.clients[i].hash)
	}
	mix(st.delayed[0].hash + st.delayed[1].hash)
	l := st.left
	for _, n := range []int{l.Unknown, l.Late, l.Duplicate, l.Undelivered, l.Slow, l.Extend, l.Expire, l.Cancel, l.Release, l.Drop, l.Promote, l.Demote} {
		mix(uint64(n))
	}
	return h
}

// delay leaves a request in flight indefinitely.
func (st *state) delay(p envelope) {
	i := 0
	for st.delayed[i].req != nil {
		i++
	}
	b := appendRequest([]byte{byte(p.from), byte(p.to)}, p.req)
	p.hash = maphash.Bytes(seed, binary.AppendVarint(b, int64(p.sent)))
	st.delayed[i] = p
}

// takeDelayed removes and returns a delayed request.
func (st *state) takeDelayed(i int) envelope {
	p := st.delayed[i]
	copy(st.delayed[i:], st.delayed[i+1:])
	st.delayed[len(st.delayed)-1] = envelope{}
	return p
}

func (st *state) full() bool { return st.delayed[len(st.delayed)-1].req != nil }

// deliver executes a request at a store.
func (st *state) deliver(sc *scope, p envelope) (core.Response, error) {
	n := &st.nodes[p.to]
	name := n.name.Clone()
	r := *p.req
	if sc.mutate != nil {
		sc.mutate(&name, &r)
	}
	counter := name.Counter
	rec := *n.rec
	a := model.Apply(&rec, &name, r, 0)
	if rec != *n.rec {
		n.rec = &rec
	}
	if p.req.Kind == core.Repair && a.Outcome == core.Granted && name.Counter > max(counter, rec.Step<<core.StepBits, p.req.Floor) {
		return a, fmt.Errorf("repair with token %d advanced the counter to %d", p.req.Floor, name.Counter)
	}
	if sc.raised != nil && p.req.Kind == core.Repair && a.Outcome == core.Granted && p.req.Floor > st.clients[p.from].token {
		*sc.raised++
	}
	n.name, n.touched = &name, true
	n.rehash()
	if a.Outcome == core.Granted && r.Verb != core.Release {
		c := &st.clients[p.from]
		c.until[p.to] = max(c.until[p.to], p.sent.Add(r.TTL))
		c.rehash()
	}
	return a, nil
}

// drive runs one event of a client's machine and checks what it decided.
func (st *state) drive(sc *scope, i int, event func(q *core.Quorum, now clock.Instant)) error {
	c := &st.clients[i]
	q := c.q.Clone()
	c.q = q
	was, promoting := q.Phase(), q.Promoting()
	_, wonBefore := q.RoundState()
	event(q, c.now)
	if q.Stalled() {
		return errStalled
	}
	for _, call := range q.Calls() {
		if c.calls[call.Store].req != nil {
			return fmt.Errorf("I1: client %s has two concurrent calls to one store", letter(i))
		}
		if call.Req.Verb == core.Release && !sc.release {
			continue
		}
		c.calls[call.Store] = pendingCall{seq: call.Seq, sent: c.now, req: &call.Req}
	}
	defer c.rehash()
	undone := promoting && q.Failure() != core.FailureNone
	if was == core.PhaseAcquiring && q.Phase() == core.PhaseHeld && !undone {
		if err := st.acquired(sc, i); err != nil {
			return err
		}
	}
	// A counter is kept for ten minutes beyond its lease. Once one is dropped, all earlier leases
	// have expired, which the frozen clocks of the search do not reflect.
	dropped := st.left.Drop < sc.left.Drop
	if _, won := q.RoundState(); won && !wonBefore && c.stale && !dropped {
		return fmt.Errorf("client %s renewed in a round that began after a higher token was acquired", letter(i))
	}
	return nil
}

// acquired checks C1 and, if the scope requests it, C2.
func (st *state) acquired(sc *scope, i int) error {
	c := &st.clients[i]
	c.token = c.q.Token()
	least := c.writer
	if c.q.Mode() == core.Exclusive {
		least, c.wrote = c.any, c.token
	}
	if c.token <= least {
		return fmt.Errorf("C1: client %s acquired token %d, but token %d was acquired before it started", letter(i), c.token, least)
	}
	for j := range sc.modes {
		o := &st.clients[j]
		if j == i || o.token == 0 {
			continue
		}
		alone := c.q.Mode() == core.Exclusive
		if o.token == c.token && (alone || o.wrote == c.token) {
			return fmt.Errorf("C1: clients %s and %s both acquired token %d", letter(i), letter(j), c.token)
		}
		if sc.exclusion && o.holds() && (alone || o.q.Mode() == core.Exclusive) {
			return fmt.Errorf("C2: clients %s and %s both hold the lock", letter(i), letter(j))
		}
	}
	return nil
}

// holds reports whether a client considers the lock held. During a promotion it is still a reader.
func (c *client) holds() bool { return c.q.Phase() == core.PhaseHeld || c.q.Promoting() }

// recordTokenFloor records the tokens that a starting acquisition must exceed.
func (st *state) recordTokenFloor(sc *scope, i int) {
	c := &st.clients[i]
	for j := range sc.modes {
		c.any, c.writer = max(c.any, st.clients[j].token), max(c.writer, st.clients[j].wrote)
	}
}

func letter(client int) string { return string(rune('A' + client)) }

// action is a kind of state transition.
type action uint8

const (
	actBegin action = iota
	actExecute
	actRespond
	actLoseRequest   // the request was lost or delayed
	actLoseResponse  // the response was lost
	actFailSend      // undelivered
	actExceedTimeout // a client's calls exceed their limit
	actExtend
	actExpire
	actCancel
	actRelease
	actPromote
	actDemote
	actWait // until the next retry of a release
	actDeliverLate
)

var actionNames = [...]string{
	"begins", "is executed", "returns", "times out (request lost)", "times out (response lost)", "is not sent",
	"exceeds its call timeouts", "extends", "reaches the end of its TTL", "cancels", "releases", "promotes", "demotes", "waits", "arrives late",
}

// loss is the data that a store loses just before it executes a request. An expired vote or a
// dropped counter is not observable until the next request, so the search need only try that
// moment.
type loss uint8

const (
	loseNothing loss = iota
	loseVotes
	loseCounter // and the votes
)

type move struct {
	action action
	client int // for actDeliverLate, the index of the delayed request
	node   int
	loss   loss
	keep   bool // the request is still in flight
}

func (m move) describe(st *state) string {
	text := [...]string{"", ", after the store's votes expired", ", after the store's votes and counter were dropped"}[m.loss]
	if m.keep {
		text += ", and the request remains in flight"
	}
	from, req := m.client, (*core.Request)(nil)
	switch m.action {
	case actDeliverLate:
		from, m.node, req = st.delayed[m.client].from, st.delayed[m.client].to, st.delayed[m.client].req
	case actExecute, actRespond, actLoseRequest, actLoseResponse, actFailSend:
		req = st.clients[from].calls[m.node].req
	default:
		return letter(from) + " " + actionNames[m.action]
	}
	what := fmt.Sprintf("%s's %v/%v %d at %c (floor %d)", letter(from), req.Verb, req.Kind, req.Owner.Attempt, 'a'+m.node, req.Floor)
	if m.action == actRespond {
		a := st.clients[from].calls[m.node].response
		text = fmt.Sprintf(" %v %d", a.Outcome, a.Token) + text
	}
	return what + ": " + actionNames[m.action] + text
}

// moves calls yield with every possible move, until it returns false.
func (st *state) moves(sc *scope, yield func(move) bool) bool {
	if st.settled(sc) {
		return true
	}
	for i := range sc.modes {
		c := &st.clients[i]
		if !c.started {
			if sc.symmetric(i) && !st.clients[i-1].started {
				continue // swapping the two clients gives the same state
			}
			if !yield(move{action: actBegin, client: i}) {
				return false
			}
			continue
		}
		if !st.clientMoves(sc, i, yield) {
			return false
		}
		fresh := false // a store was skipped because it is symmetric to an earlier one
		for s := range c.calls {
			if c.calls[s].req == nil || fresh && st.untouched(s) {
				continue
			}
			fresh = fresh || sc.order == core.AllAtOnce && st.untouched(s)
			if !st.callMoves(sc, i, s, yield) {
				return false
			}
		}
	}
	for i := range st.delayed {
		if st.delayed[i].req != nil && !st.losses(sc, st.delayed[i].to, func(b loss) bool {
			return yield(move{action: actDeliverLate, client: i, loss: b})
		}) {
			return false
		}
	}
	return true
}

// settled reports whether no client can acquire or renew any more, so that no
// invariant can be violated.
func (st *state) settled(sc *scope) bool {
	if sc.renews {
		active, _ := st.clients[0].q.RoundState()
		return st.clients[0].q.Phase() != core.PhaseHeld || st.left.Extend == 0 && !active
	}
	for i := range sc.modes {
		if !st.clients[i].started || !st.done(sc, i) {
			return false
		}
	}
	return true
}

// untouched reports whether a store is still in its initial state. If all stores are queried
// concurrently and have equal counters, untouched stores are symmetric, so only the first is
// tried.
func (st *state) untouched(s int) bool {
	if st.nodes[s].touched {
		return false
	}
	for i := range st.clients {
		if c := &st.clients[i]; c.started && (c.calls[s].req == nil || c.q.Attempt() > 1) {
			return false
		}
	}
	return true
}

// clientMoves yields the moves that involve only the client.
func (st *state) clientMoves(sc *scope, i int, yield func(move) bool) bool {
	c := &st.clients[i]
	l := &st.left
	phase := c.q.Phase()
	active, _ := c.q.RoundState()
	faulty := sc.isFaulty(i)
	idle := phase == core.PhaseHeld && !active && c.now < c.q.Until()
	inFlight, slow := false, false
	for s := range c.calls {
		inFlight = inFlight || c.calls[s].req != nil
		slow = slow || c.calls[s].req != nil && c.calls[s].sent.Add(limit) > c.now
	}
	may := func(ok bool, d action) bool { return !ok || yield(move{action: d, client: i}) }
	next := c.q.Next()
	return may(phase == core.PhaseFailed && !c.canceled && c.q.Attempt() < sc.last(i), actBegin) &&
		may(l.Slow > 0 && faulty && slow && !st.done(sc, i), actExceedTimeout) &&
		may(l.Extend > 0 && (faulty && !sc.renews || sc.renews && i == 0) && idle, actExtend) &&
		may(l.Promote > 0 && idle && c.q.Mode() == core.Shared, actPromote) &&
		may(l.Demote > 0 && idle && c.q.Mode() == core.Exclusive, actDemote) &&
		may(l.Expire > 0, actExpire) &&
		may(l.Cancel > 0 && faulty && phase == core.PhaseAcquiring, actCancel) &&
		may(l.Release > 0 && phase == core.PhaseHeld, actRelease) &&
		may(sc.cleanup && !inFlight && next != core.Never && next > c.now && (phase == core.PhaseFailed || phase == core.PhaseReleasing), actWait)
}

// done reports whether no response can make a difference to the client any more.
func (st *state) done(sc *scope, i int) bool {
	c := &st.clients[i]
	if sc.release {
		return false
	}
	switch c.q.Phase() {
	case core.PhaseHeld:
		active, _ := c.q.RoundState()
		return st.left.Extend == 0 && st.left.Promote == 0 && st.left.Demote == 0 && !active && sc.last(i) == 1
	case core.PhaseFailed:
		return c.canceled || c.q.Attempt() >= sc.last(i)
	}
	return false
}

// callMoves yields the moves of a call in flight.
func (st *state) callMoves(sc *scope, i, s int, yield func(move) bool) bool {
	f := &st.clients[i].calls[s]
	l := &st.left
	m := move{client: i, node: s}
	with := func(d action, keep bool) move { m.action, m.keep = d, keep; return m }
	done, faulty := st.done(sc, i), sc.isFaulty(i)
	if f.response != nil {
		return done || yield(with(actRespond, false)) && (l.Unknown == 0 || !faulty || yield(with(actLoseResponse, false)))
	}
	if !st.losses(sc, s, func(b loss) bool {
		m.loss = b
		return yield(with(actExecute, false)) && (l.Duplicate == 0 || !faulty || st.full() || yield(with(actExecute, true)))
	}) {
		return false
	}
	m.loss = loseNothing
	if done || !faulty {
		return true
	}
	return (l.Unknown == 0 || yield(with(actLoseRequest, false)) && (l.Late == 0 || st.full() || yield(with(actLoseRequest, true)))) &&
		(l.Undelivered == 0 || yield(with(actFailSend, false)))
}

// losses calls yield with everything that a store may lose now.
func (st *state) losses(sc *scope, s int, yield func(loss) bool) bool {
	if !yield(loseNothing) {
		return false
	}
	name := st.nodes[s].name
	expired := sc.earlyExpiry || st.left.Expire < sc.left.Expire
	if !sc.earlyExpiry {
		for _, v := range name.Votes {
			c := &st.clients[v.Owner.ID[0]-1]
			expired = expired && c.now >= c.until[s]
		}
	}
	if expired && len(name.Votes) > 0 && !yield(loseVotes) {
		return false
	}
	return !(expired || len(name.Votes) == 0) || st.left.Drop == 0 || !name.Known || yield(loseCounter)
}

// lose removes the data that b specifies from a store.
func (st *state) lose(s int, b loss) {
	if b == loseNothing {
		return
	}
	n := &st.nodes[s]
	name := n.name.Clone()
	name.Votes = nil
	if b == loseCounter {
		st.left.Drop--
		rec := *n.rec
		rec.Step = max(rec.Step, name.Counter>>core.StepBits+1)
		n.rec = &rec
		name.Known, name.Writer, name.Counter, name.Keep = false, false, 0, 0
	}
	n.name = &name
}

// play returns the state after a move, and any invariant violation.
func (st *state) play(sc *scope, m move) (*state, error) {
	next := *st
	st = &next
	if m.action == actDeliverLate {
		p := st.takeDelayed(m.client)
		st.lose(p.to, m.loss)
		_, err := st.deliver(sc, p)
		return st, err
	}
	c := &st.clients[m.client]
	f := &c.calls[m.node]
	switch m.action {
	case actBegin:
		return st, st.begin(sc, m.client)
	case actExecute:
		st.lose(m.node, m.loss)
		p := envelope{from: m.client, to: m.node, sent: f.sent, req: f.req}
		a, err := st.deliver(sc, p)
		f.response = &a
		c.rehash()
		if m.keep {
			st.left.Duplicate--
			st.delay(p)
		}
		return st, err
	case actRespond:
		return st, st.end(sc, m.client, m.node, *f.response)
	case actLoseRequest, actLoseResponse:
		st.left.Unknown--
		if m.keep {
			st.left.Late--
			st.delay(envelope{from: m.client, to: m.node, sent: f.sent, req: f.req})
		}
		return st, st.end(sc, m.client, m.node, core.Response{Outcome: core.Unknown})
	case actFailSend:
		st.left.Undelivered--
		return st, st.end(sc, m.client, m.node, core.Response{Outcome: core.Undelivered})
	case actExtend:
		st.left.Extend--
		c.now = c.now.Add(tick)
		c.stale = false
		for j := range sc.modes {
			c.stale = c.stale || st.clients[j].token > c.token && c.q.Mode() == core.Exclusive
		}
		return st, st.drive(sc, m.client, func(q *core.Quorum, now clock.Instant) { q.Extend(now, leaseTTL) })
	case actCancel:
		st.left.Cancel--
		c.canceled = true
		return st, st.drive(sc, m.client, (*core.Quorum).Abandon)
	case actPromote:
		st.left.Promote--
		c.now = c.now.Add(tick)
		st.recordTokenFloor(sc, m.client)
		return st, st.drive(sc, m.client, (*core.Quorum).Promote)
	case actDemote:
		st.left.Demote--
		c.now = c.now.Add(tick)
		return st, st.drive(sc, m.client, func(q *core.Quorum, now clock.Instant) { q.Demote(now, leaseTTL) })
	case actRelease:
		st.left.Release--
		return st, st.drive(sc, m.client, (*core.Quorum).Release)
	}
	return st, st.advanceClock(sc, m)
}

// advanceClock advances a client's clock.
func (st *state) advanceClock(sc *scope, m move) error {
	c := &st.clients[m.client]
	switch m.action {
	case actExceedTimeout:
		st.left.Slow--
		c.now = c.now.Add(limit)
	case actWait:
		c.now = c.q.Next()
	case actExpire:
		st.left.Expire--
		c.now = c.now.Add(leaseTTL)
	}
	return st.drive(sc, m.client, func(q *core.Quorum, now clock.Instant) {
		if (q.Phase() == core.PhaseHeld || q.Promoting()) && now >= q.Until() {
			q.Lose()
		}
		q.Wake(now)
	})
}

func (st *state) begin(sc *scope, i int) error {
	c := &st.clients[i]
	if !c.started {
		c.started = true
		st.recordTokenFloor(sc, i)
	}
	return st.drive(sc, i, (*core.Quorum).Begin)
}

// end completes a client's call with the response a.
func (st *state) end(sc *scope, i, s int, a core.Response) error {
	f := st.clients[i].calls[s]
	st.clients[i].calls[s] = pendingCall{}
	return st.drive(sc, i, func(q *core.Quorum, now clock.Instant) { q.OnResponse(now, s, f.seq, a) })
}
