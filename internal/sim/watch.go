package sim

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// watcher receives a client's notifications about one key. One watch per store serves all of the
// client's waiters and long-term holders.
type watcher struct {
	c           *Client
	key         int
	watches     []*watch
	listeners   []*Lease
	established core.Mask // members whose watch is established, as far as the client knows
	incarnation uint32
	closed      bool
}

// watch is a subscription at one store. Its notifications travel like messages.
type watch struct {
	watcher *watcher
	store   int
	member  int
	node    *node // the server that holds the watch, or nil
}

// watchRetryDelay is the pause before an ended watch is started again.
const watchRetryDelay = 100 * time.Millisecond

// subscribe subscribes a lease to the notifications about its key.
func (l *Lease) subscribe() {
	sim := l.c.sim
	if !sim.cfg.Watches || l.watcher != nil || l.dead {
		return
	}
	for _, e := range l.c.watchers {
		if e.key == l.key && e.listeners[0].set == l.set {
			e.add(l)
			established := e.established
			l.c.After(0, func() { l.replayEstablished(established) })
			return
		}
	}
	e := &watcher{c: l.c, key: l.key, listeners: []*Lease{l}, incarnation: l.c.incarnation}
	l.watcher = e
	l.c.watchers = append(l.c.watchers, e)
	for i := range sim.cfg.Stores {
		member := i
		if sim.zone != nil {
			member = i / sim.zone.N()
		} else if l.set.Members != nil {
			member = slices.Index(l.set.Members, i)
			if member < 0 {
				continue
			}
		}
		s := &watch{watcher: e, store: i, member: member}
		e.watches = append(e.watches, s)
		s.begin()
	}
}

func (e *watcher) add(l *Lease) {
	l.watcher = e
	e.listeners = append(e.listeners, l)
}

// joinWatcher subscribes a new lease if the client watches its key already.
func (l *Lease) joinWatcher() {
	for _, e := range l.c.watchers {
		if e.key == l.key && e.listeners[0].set == l.set {
			e.add(l)
			l.replayEstablished(e.established)
		}
	}
}

// replayEstablished notifies a lease of the watches that were established before it subscribed.
func (l *Lease) replayEstablished(established core.Mask) {
	for i := range l.set.Rule.N() {
		if established.Has(i) && l.watcher != nil {
			l.m.Notify(l.c.Now(), i, core.Wake{Kind: core.WakeStarted})
			l.settle()
		}
	}
}

// unsubscribe unsubscribes a lease. The watches end with the last one.
func (l *Lease) unsubscribe() {
	e := l.watcher
	if e == nil {
		return
	}
	l.watcher = nil
	e.listeners = slices.DeleteFunc(e.listeners, func(o *Lease) bool { return o == l })
	if len(e.listeners) == 0 {
		e.close()
		l.c.watchers = slices.DeleteFunc(l.c.watchers, func(o *watcher) bool { return o == e })
	}
}

func (e *watcher) close() {
	e.closed = true
	for _, s := range e.watches {
		s.detach()
	}
}

// detach removes the watch from its server.
func (s *watch) detach() {
	if n := s.node; n != nil {
		n.watches = slices.DeleteFunc(n.watches, func(o *watch) bool { return o == s })
		s.node = nil
	}
}

// begin requests the watch from the store, and repeats that until it is established.
func (s *watch) begin() {
	sim, c := s.watcher.c.sim, s.watcher.c
	sim.push(event{at: sim.now + sim.latency(), kind: hook, fn: func() {
		if s.watcher.closed {
			return
		}
		n := sim.serverOf(c.id, s.store)
		p := sim.pair(c.id, s.store)
		failing := n.down || n.hungUntil > sim.now || n.full > 0
		cutOff := sim.blocked[requestPath][p] > 0
		if failing || cutOff || sim.chance(OfNetwork, sim.noise.Loss+sim.lossy[p]) {
			sim.push(event{at: sim.now + watchRetryDelay, kind: call, c: c, incarnation: s.watcher.incarnation, fn: s.begin})
			return
		}
		s.node = n
		n.watches = append(n.watches, s)
		s.post(n, core.Wake{Kind: core.WakeStarted})
	}})
}

// dropWatches ends all watches of a server that stops. Clients notice it some time later.
func (n *node) dropWatches(sim *Simulation) {
	for _, s := range n.watches {
		s.node = nil
		at := sim.now + sim.latency() + sim.upTo(OfNetwork, time.Second)
		sim.push(event{at: at, kind: call, c: s.watcher.c, incarnation: s.watcher.incarnation, fn: func() {
			if !s.watcher.closed {
				s.deliver(core.Wake{Kind: core.WakeEnded})
				s.begin()
			}
		}})
	}
	n.watches = nil
}

// notifyWatchers sends notifications to all watchers of the key.
func (n *node) notifyWatchers(key int, wakes []core.Wake) {
	for _, s := range n.watches {
		if s.watcher.key != key {
			continue
		}
		for _, k := range wakes {
			s.post(n, k)
		}
	}
}

// post sends one notification to a client. Like a message it may be lost, delayed or
// delivered twice.
func (s *watch) post(n *node, k core.Wake) {
	sim, c := s.watcher.c.sim, s.watcher.c
	p := sim.pair(c.id, s.store)
	for i := range 2 {
		if i == 1 && !sim.chance(OfNetwork, sim.noise.Double+sim.lossy[p]) {
			break
		}
		if sim.chance(OfNetwork, sim.noise.Loss+sim.lossy[p]) {
			sim.report.LostWakes++
			continue
		}
		at := max(sim.now, sim.clogged[p]) + sim.latency() + n.slow
		sim.push(event{at: at, kind: call, c: c, incarnation: s.watcher.incarnation, fn: func() {
			if sim.blocked[responsePath][p] > 0 {
				sim.report.LostWakes++
				return
			}
			s.deliver(k)
		}})
	}
}

// deliver passes a notification to the leases that it concerns.
func (s *watch) deliver(k core.Wake) {
	e, sim := s.watcher, s.watcher.c.sim
	switch k.Kind {
	case core.WakeStarted:
		e.established = e.established.With(s.member)
	case core.WakeEnded:
		e.established = e.established.Without(s.member)
	}
	for _, l := range append([]*Lease(nil), e.listeners...) {
		toOne := k.Kind == core.WakeTurn || k.Kind == core.WakeNext
		toAnother := toOne && k.Owner.ID != l.id
		if l.dead || l.watcher != e || toAnother {
			continue
		}
		sim.report.Wakes[k.Kind]++
		sim.emit(Event{What: Hears, Client: e.c.id, Store: s.store, Lease: l.serial, Key: l.key, Wake: k.Kind, Token: k.Counter})
		l.m.Notify(e.c.Now(), s.member, k)
		l.settle()
	}
}
