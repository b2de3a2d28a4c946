package core_test

import (
	"encoding/binary"
	"hash/maphash"
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// state is a state of the exhaustive search. It consists of clients that run the production Quorum, three
// model stores, and the messages between them. A state is a small value that shares unchanged
// parts with its predecessors, and each part caches the hash of its encoding.
type state struct {
	nodes   [nodes]node
	clients [maxClients]client
	delayed [2]envelope // requests that may arrive at any time; filled from the left, and an empty slot has no req
	left    budget
}

// node is a model store.
type node struct {
	rec     *model.Record
	key     *model.KeyState
	touched bool // it has executed a request
	hash    uint64
}

// client is a Quorum, its calls in flight, and the history that the invariants need.
type client struct {
	q          *core.Quorum
	now        clock.Instant // its own time; clients share no clock
	calls      [nodes]pendingCall
	until      [nodes]clock.Instant // the time until which each store must keep the vote
	started    bool
	canceled   bool  // the caller canceled the acquisition
	token      int64 // token of its last completed acquisition
	wrote      int64 // token of its last exclusive acquisition
	priorWrite int64 // highest token of a writer's acquisition that was complete when its own began
	priorToken int64 // the same for acquisitions in either mode
	stale      bool  // a conflicting client had acquired a higher token when the round in progress began
	excuse     excuse
	hash       uint64
}

// inRound reports whether the client is extending or demoting its votes.
func (c *client) inRound() bool {
	active, _ := c.q.RoundState()
	return active
}

func (c *client) hasCallInFlight() bool { return slices.ContainsFunc(c.calls[:], pendingCall.inFlight) }

// pendingCall is a client's call to a store.
type pendingCall struct {
	seq      uint32
	sent     clock.Instant
	req      *core.Request
	response *core.Response // nil until the request was delivered
}

func (p pendingCall) inFlight() bool { return p.req != nil }

// envelope is a request on its way from a client to a store.
type envelope struct {
	from, to int
	sent     clock.Instant
	req      *core.Request
	hash     uint64
}

// start returns the initial state.
func (sc *scope) start() *state {
	st := &state{left: sc.left}
	for i := range st.nodes {
		n := &st.nodes[i]
		rec := model.NewRecord("m", "r", 0)
		rec.Serves[0] = 1
		rec.Serving = 1
		n.rec = &rec
		n.key = &model.KeyState{}
		if c := sc.counters[i]; c > 0 {
			*n.key = model.KeyState{Known: true, Writer: true, Counter: c, Keep: model.Time(core.CounterRest / time.Microsecond)}
		}
		n.rehash()
	}
	var doubles core.Mask
	if sc.left.Duplicate > 0 {
		doubles = core.Full(nodes)
	}
	for i, mode := range sc.modes {
		kind := core.New
		if sc.forces && i == 1 {
			kind = core.Force
		}
		st.clients[i].q = core.NewQuorum(core.Config{
			Rule: core.Majority(nodes), Ranking: inOrder(nodes),
			Request: core.Request{
				Key: key, Mode: mode, Kind: kind, Order: sc.order, Set: 1,
				TTL: leaseTTL, MaxTTL: leaseTTL, Owner: core.Owner{ID: core.ID{byte(i + 1)}},
			},
			AttemptTimeout: leaseTTL, CallLimit: limit, ReleaseLimit: 5 * limit, Bugs: sc.bugs,
			Doubles: doubles,
		})
		st.clients[i].rehash()
	}
	if sc.young {
		st = st.acquireAlone(sc)
	}
	if sc.voteMissing {
		st = st.acquireAlone(sc)
		st.lose(0, loseVotes)
		if sc.counterDropped {
			rec := *st.nodes[0].rec
			rec.Step = 1
			st.nodes[0].rec = &rec
			st.nodes[0].key = &model.KeyState{}
		}
		st.nodes[0].rehash()
	}
	return st
}

// clientOf returns the index of the client to which start has given an owner.
func clientOf(owner core.Owner) int { return int(owner.ID[0]) - 1 }

// acquireAlone lets client A acquire the lock before anything else happens.
func (st *state) acquireAlone(sc *scope) *state {
	st, _ = st.play(sc, move{action: actBegin})
	for st.clients[0].hasCallInFlight() {
		s := slices.IndexFunc(st.clients[0].calls[:], pendingCall.inFlight)
		st, _ = st.play(sc, move{action: actExecute, node: s, keep: sc.replay && s == 1})
		st, _ = st.play(sc, move{action: actRespond, node: s})
	}
	return st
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

// canDelay reports whether there is room for another delayed request.
func (st *state) canDelay() bool { return st.delayed[len(st.delayed)-1].req == nil }

var seed = maphash.MakeSeed()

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
	for _, n := range []int{l.Unknown, l.Late, l.Duplicate, l.Undelivered, l.Slow, l.Extend, l.Expire, l.Cancel, l.Release, l.Drop, l.Promote, l.Demote, l.Backfill} {
		mix(uint64(n))
	}
	return h
}

func (n *node) rehash() {
	b, _ := n.rec.AppendBinary(make([]byte, 0, 256))
	b, _ = n.key.AppendBinary(b)
	n.hash = maphash.Bytes(seed, b)
}

func (c *client) rehash() {
	b := c.q.Append(make([]byte, 0, 512), c.now)
	for i := range c.calls {
		call := &c.calls[i]
		if !call.inFlight() {
			b = append(b, 0)
			continue
		}
		b = appendRequest(append(b, 1), call.req)
		if a := call.response; a != nil {
			b = binary.AppendVarint(append(b, 1+byte(a.Outcome), bit(a.Clean), bit(a.Forced)), a.Token)
		} else {
			b = binary.AppendVarint(append(b, 0), int64(c.now.Sub(call.sent)))
		}
	}
	for _, t := range c.until {
		b = binary.AppendVarint(b, int64(max(t.Sub(c.now), 0)))
	}
	b = append(b, bit(c.started), bit(c.canceled), bit(c.stale))
	b = append(b, bit(c.excuse.unheard), bit(c.excuse.lapsed), bit(c.excuse.used), bit(c.excuse.informed), bit(c.excuse.regranted))
	for _, n := range []int64{c.token, c.wrote, c.priorWrite, c.priorToken} {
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
