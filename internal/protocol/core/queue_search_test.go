package core_test

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// maxMoves exceeds the number of moves that any run needs.
const maxMoves = 400

// search visits every state that is reachable with a limited number of deviations from the default
// schedule: delay-bounded search (Emmi, Qadeer, Rakamaric 2011). Faults do not count as deviations
// and may occur at any point.
func (sc *queueScope) search(deviations int) (states int, longest time.Duration, violation string) {
	seen := map[uint64]int{} // the largest remaining deviation budget with which each state was visited
	var path []queueMove
	var visit func(st *queueState, left int)
	visit = func(st *queueState, left int) {
		if st.done() {
			longest = max(longest, time.Duration(st.now))
			return
		}
		first := true
		for _, m := range st.moves() {
			rest := left
			if !m.isFault() {
				if !first {
					rest--
				}
				first = false
			}
			if rest < 0 {
				continue
			}
			next, err := st.play(sc, m)
			path = append(path, m)
			if err == nil && len(path) > maxMoves {
				err = fmt.Errorf("not finished after %d moves", maxMoves)
			}
			if err != nil {
				violation = sc.trace(path) + err.Error()
				return
			}
			h := next.hash()
			if before, known := seen[h]; !known || before < rest {
				seen[h] = rest
				if visit(next, rest); violation != "" {
					return
				}
			}
			path = path[:len(path)-1]
		}
	}
	st, err := sc.start()
	if err != nil {
		return 0, 0, err.Error()
	}
	visit(st, deviations)
	return len(seen), longest, violation
}

// trace lists the moves that lead to a result.
func (sc *queueScope) trace(path []queueMove) string {
	var b strings.Builder
	st, _ := sc.start()
	for _, m := range path {
		b.WriteString(st.describe(m) + "\n")
		st, _ = st.play(sc, m)
	}
	return b.String()
}

func (st *queueState) describe(m queueMove) string {
	switch m.action {
	case "notifies", "loses the notification":
		k := st.wakes[m.client]
		return fmt.Sprintf("%v  %c %s %s: %v %d", time.Duration(st.now), 'a'+k.node, m.action, letter(k.client), k.wake.Kind, k.wake.Counter&0xff)
	case "time passes":
		return fmt.Sprintf("%v  time passes", time.Duration(st.now))
	case "releases", "crashes":
		return fmt.Sprintf("%v  %s %s", time.Duration(st.now), letter(m.client), m.action)
	}
	f := st.clients[m.client].calls[m.node]
	text := fmt.Sprintf("%v  %s %c's %v/%v/%v %d", time.Duration(st.now), m.action, 'A'+m.client, f.req.Verb, f.req.Kind, f.req.Wait, f.req.Owner.Attempt)
	text += fmt.Sprintf(" at %c (ticket %d)", 'a'+m.node, f.req.Ticket&0xffff)
	if f.response != nil {
		text += fmt.Sprintf(": %v rank %d", f.response.Outcome, f.response.Rank)
	}
	return text
}

// The following code simulates two or three leases that wait in the queues of three model stores.
// Messages take no time and arrive in any order. Time advances to the next timer only when no
// message is in flight.

const waiters = 3 // at most

// queueScope describes one search.
type queueScope struct {
	name   string
	order  core.Order
	modes  [waiters]core.Mode
	third  bool // three clients instead of two
	linger bool // the stores delay a request until its owner's turn
	single bool // the clients make single attempts instead of waiting, and one of them must get the lock
	down   core.Mask
	left   queueBudget
	bound  time.Duration // the time within which every client must have held and released the lock
	bugs   core.Bugs
	mutate func(*core.Request)  // injects a bug into the model
	skew   [nodes]time.Duration // offsets of the stores' clocks
}

// queueBudget limits the faults that may still happen in a run.
type queueBudget struct {
	Wake     int // lost notifications
	Request  int // lost requests
	Response int // lost responses
	Crash    int // clients that crash while they hold the lock or wait
}

type queueCall struct {
	seq      uint32
	req      *core.Request
	response *core.Response
	delayEnd clock.Instant // of a lingering request
}

type queueClient struct {
	l       *core.Lease
	calls   [nodes]queueCall
	crashed bool
}

// mayAcquire reports whether the client has held the lock or still can.
func (c queueClient) mayAcquire() bool { return !c.crashed && c.l.Stage() != core.StageFailed }

type queueWake struct {
	client, node int
	wake         core.Wake
}

type queueState struct {
	now     clock.Instant
	stores  [nodes]*model.Store
	served  [nodes]model.Time // number of requests, each of which advances the store's clock by a microsecond
	clients [waiters]queueClient
	wakes   []queueWake
	left    queueBudget
}

const queueTTL = 4 * time.Second

// queueEpoch is the start of a high-water mark period.
const queueEpoch = model.Time(6_000_000 * int64(core.StepPeriod/time.Microsecond))

func (sc *queueScope) start() (*queueState, error) {
	st := &queueState{left: sc.left}
	for i := range st.stores {
		st.stores[i] = model.NewStore("m", "s", "r", queueEpoch)
	}
	for i := range st.clients {
		c := core.LeaseConfig{Wait: -1, BackoffMin: 10 * time.Millisecond, BackoffMax: time.Second, Seed: 1}
		c.Config = core.Config{
			Rule: core.Majority(nodes), Ranking: inOrder(nodes), Queues: true, Lingers: sc.linger, Bugs: sc.bugs,
			AttemptTimeout: queueTTL, CallLimit: limit, ReleaseLimit: 5 * limit, DriftFixed: 2 * time.Millisecond, DriftPPM: 10_000,
			Request: core.Request{
				Key: key, Mode: sc.modes[i], Order: sc.order, Set: 1, TTL: queueTTL, MaxTTL: queueTTL, Owner: core.Owner{ID: core.ID{byte(i + 1)}},
			},
		}
		if sc.single {
			c.Wait, c.Queues, c.Seed = 0, false, uint64(i)
		}
		st.clients[i].l = core.NewLease(c)
		for s := range nodes {
			st.clients[i].l.Notify(0, s, core.Wake{Kind: core.WakeStarted})
		}
	}
	for i := range st.clients {
		if st.clients[i].crashed = i == 2 && !sc.third; st.clients[i].crashed {
			continue
		}
		if err := st.drive(sc, i, func(l *core.Lease, now clock.Instant) { l.Start(now) }); err != nil {
			return nil, err
		}
	}
	return st, nil
}

func (st *queueState) clone() *queueState {
	c := *st
	c.wakes = slices.Clone(st.wakes)
	return &c
}

// drive runs one event of a client's machine and checks the result.
func (st *queueState) drive(sc *queueScope, i int, event func(l *core.Lease, now clock.Instant)) error {
	c := &st.clients[i]
	c.l = c.l.Clone()
	event(c.l, st.now)
	if c.l.Quorum().Stalled() {
		return errStalled
	}
	for _, call := range c.l.Calls() {
		if c.calls[call.Store].req != nil {
			return fmt.Errorf("I1: client %s has two concurrent calls to one store", letter(i))
		}
		f := queueCall{seq: call.Seq, req: &call.Req}
		if call.Req.Linger > 0 {
			f.delayEnd = st.now.Add(call.Req.Linger)
		}
		c.calls[call.Store] = f
	}
	for _, n := range c.l.Notices() {
		if n.Kind == core.NoticeLost || (n.Kind == core.NoticeFailed && !sc.single) {
			return fmt.Errorf("client %s lost the lock or failed to acquire it", letter(i))
		}
	}
	if !slices.ContainsFunc(st.clients[:], queueClient.mayAcquire) && sc.single {
		return fmt.Errorf("the lock is free, but every client has failed")
	}
	holders := 0
	for j := range st.clients {
		if o := &st.clients[j]; o.l.Until() > st.now && !o.crashed {
			holders++
			if sc.modes[j] == core.Shared {
				holders += waiters
			}
		}
	}
	if holders == 2 || holders > waiters && holders%(waiters+1) != 0 {
		return fmt.Errorf("conflicting clients hold the lock")
	}
	return nil
}

// queueMove is an event that may happen next.
type queueMove struct {
	action       string
	client, node int // for a notification, client is the notification's index
}

// lingers reports whether store s may still delay a call.
func (st *queueState) lingers(f *queueCall, s int) bool {
	if f.response != nil || st.now >= f.delayEnd {
		return false
	}
	state := st.stores[s].View(key)
	return state != nil && slices.ContainsFunc(state.Queue, func(e model.Entry) bool { return e.Owner.ID == f.req.Owner.ID && e.Turn == 0 })
}

func (st *queueState) moves() (all []queueMove) {
	var early []queueMove // a store may end a delay at any time, but not by default
	pending := len(st.wakes) > 0
	for i := range st.clients {
		c := &st.clients[i]
		for s := range c.calls {
			f := &c.calls[s]
			if f.req == nil {
				continue
			}
			if st.lingers(f, s) {
				early = append(early, queueMove{"executes", i, s})
				continue
			}
			pending = true
			switch {
			case c.crashed && f.response == nil, f.response == nil:
				all = append(all, queueMove{"executes", i, s})
				if st.left.Request > 0 && !c.crashed {
					all = append(all, queueMove{"loses the request", i, s})
				}
			default:
				all = append(all, queueMove{"responds to", i, s})
				if st.left.Response > 0 && !c.crashed {
					all = append(all, queueMove{"loses the response", i, s})
				}
			}
		}
		if c.l.Stage() == core.StageHeld && !c.crashed {
			all = append(all, queueMove{"releases", i, 0})
			pending = true
		}
		if st.left.Crash > 0 && !c.crashed && c.l.Stage() <= core.StageHeld {
			all = append(all, queueMove{"crashes", i, 0})
		}
	}
	for k := range st.wakes {
		all = append(all, queueMove{"notifies", k, 0})
		if st.left.Wake > 0 {
			all = append(all, queueMove{"loses the notification", k, 0})
		}
	}
	if !pending {
		all = append(all, queueMove{"time passes", 0, 0})
	}
	return append(all, early...)
}

// done reports whether every surviving client has held the lock or failed, and has nothing left to do.
func (st *queueState) done() bool {
	for i := range st.clients {
		c := &st.clients[i]
		if !c.crashed && !c.l.Done() {
			return false
		}
		for s := range c.calls {
			if c.calls[s].req != nil {
				return false
			}
		}
	}
	return true
}

func (st *queueState) play(sc *queueScope, m queueMove) (*queueState, error) {
	st = st.clone()
	switch m.action {
	case "time passes":
		return st, st.advanceClock(sc)
	case "notifies", "loses the notification":
		k := st.wakes[m.client]
		st.wakes = slices.Delete(st.wakes, m.client, m.client+1)
		if m.action != "notifies" {
			st.left.Wake--
			return st, nil
		}
		if st.clients[k.client].crashed {
			return st, nil
		}
		return st, st.drive(sc, k.client, func(l *core.Lease, now clock.Instant) { l.Notify(now, k.node, k.wake) })
	}
	c := &st.clients[m.client]
	f := &c.calls[m.node]
	switch m.action {
	case "executes":
		st.deliver(sc, m.client, m.node)
		return st, nil
	case "loses the request":
		st.left.Request--
	case "loses the response":
		st.left.Response--
	case "releases":
		return st, st.drive(sc, m.client, (*core.Lease).Release)
	case "crashes":
		st.left.Crash--
		c.crashed = true
		return st, nil
	}
	response, seq := core.Response{Outcome: core.Unknown}, f.seq
	if m.action == "responds to" {
		response = *f.response
	}
	*f = queueCall{}
	if c.crashed {
		return st, nil
	}
	return st, st.drive(sc, m.client, func(l *core.Lease, now clock.Instant) { l.OnResponse(now, m.node, seq, response) })
}

// deliver executes a request at its store, and sends the notifications.
func (st *queueState) deliver(sc *queueScope, i, s int) {
	f := &st.clients[i].calls[s]
	if sc.down.Has(s) {
		f.response = &core.Response{Outcome: core.Undelivered}
		return
	}
	store := st.stores[s].Clone()
	st.stores[s] = store
	r := *f.req
	if sc.mutate != nil {
		sc.mutate(&r)
	}
	st.served[s]++
	at := queueEpoch + st.served[s] + model.Time((time.Duration(st.now)+sc.skew[s])/time.Microsecond)
	a, wakes := store.ApplyWithWakes(r, at)
	f.response = &a
	for _, k := range wakes {
		if k.Kind != core.WakeChanged {
			st.wakes = append(st.wakes, queueWake{int(k.Owner.ID[0]) - 1, s, k})
		}
	}
	slices.SortFunc(st.wakes, func(a, b queueWake) int {
		return cmp.Or(a.client-b.client, a.node-b.node, int(a.wake.Kind)-int(b.wake.Kind), cmp.Compare(a.wake.Counter, b.wake.Counter))
	})
}

// advanceClock advances the time to the next instant at which something is due.
func (st *queueState) advanceClock(sc *queueScope) error {
	next := core.Never
	for i := range st.clients {
		if !st.clients[i].crashed {
			next = min(next, st.clients[i].l.Next())
		}
		for s := range nodes {
			if f := &st.clients[i].calls[s]; st.lingers(f, s) {
				next = min(next, f.delayEnd)
			}
		}
	}
	if next == core.Never {
		return fmt.Errorf("deadlock: no message is in flight and no timer is set")
	}
	st.now = max(st.now, next)
	if st.now > clock.Instant(sc.bound) {
		return fmt.Errorf("not finished after %v", sc.bound)
	}
	for i := range st.clients {
		if c := &st.clients[i]; !c.crashed && c.l.Next() <= st.now {
			if err := st.drive(sc, i, (*core.Lease).Wake); err != nil {
				return err
			}
		}
	}
	return nil
}

func (st *queueState) hash() uint64 {
	b := binary.AppendVarint(nil, int64(st.now))
	for i := range st.clients {
		c := &st.clients[i]
		b = c.l.Append(b, st.now)
		b = append(b, bit(c.crashed))
		for s := range c.calls {
			f := &c.calls[s]
			if f.req == nil {
				b = append(b, 0)
				continue
			}
			b = appendRequest(append(b, 1, byte(f.req.Wait)), f.req)
			b = binary.AppendVarint(binary.AppendVarint(b, f.req.Ticket), int64(f.delayEnd))
			if a := f.response; a != nil {
				b = append(b, byte(a.Outcome), byte(a.Rank), bit(a.Clean))
				b = binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(b, a.Token), a.Ticket), int64(a.Left))
			}
		}
	}
	for _, s := range st.stores {
		b, _ = s.AppendBinary(b)
	}
	for _, k := range st.wakes {
		b = binary.AppendVarint(append(b, byte(k.client), byte(k.node), byte(k.wake.Kind)), k.wake.Counter)
	}
	b = append(b, byte(st.left.Wake), byte(st.left.Request), byte(st.left.Response), byte(st.left.Crash))
	return maphash.Bytes(seed, b)
}
