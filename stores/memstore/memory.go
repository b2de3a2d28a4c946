package memstore

import (
	"context"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// memory implements modelstore.Backend. Calls are atomic because each holds one mutex from reading
// the clock until it returns. They never block while holding it, so they ignore their contexts.
type memory struct {
	clock  clock.Clock
	origin clock.Instant
	wall   model.Time // the wall time at origin
	member string
	server string

	mu       sync.Mutex
	lives    int
	record   model.Record
	names    map[string]*entry
	maxNames int // the peak size of the map since it was allocated
	oldest   *entry
	newest   *entry

	values   values
	watchers watchers
}

// entry is a key's element in both the map and the sweep queue.
type entry struct {
	key   string
	state model.KeyState
	due   model.Time // when the sweep may drop it
	next  *entry
}

const (
	sweepBatch = 4           // keys examined per call; more than a call can add, so the sweep keeps up
	sweepAgain = time.Second // the minimum time before a key is examined again
	shrinkFrom = 1024        // smaller maps are not copied
	shrinkBy   = 4           // a map is copied when it shrinks to a quarter of its peak
)

// processStart determines the first token of every store in this process, so that tokens exceed
// those of the program's previous run.
var processStart = model.Time(time.Now().UnixMicro())

func newMemory(member, server string, c clock.Clock) *memory {
	m := &memory{
		clock:  c,
		origin: c.Now(),
		wall:   model.Time(time.Now().UnixMicro()),
		member: member,
		server: server,
		names:  make(map[string]*entry),
	}
	m.record = model.NewRecord(member, m.run(), m.wall)
	if processStart <= m.wall { // false in a testing/synctest bubble
		m.record.Base = processStart.Token()
		m.values.complete = m.record.Base
	}
	return m
}

func (m *memory) now() model.Time {
	return m.wall + model.Time(m.clock.Now().Sub(m.origin)/time.Microsecond)
}

// run identifies the store's current incarnation, like a server's run ID.
func (m *memory) run() string { return m.server + "#" + strconv.Itoa(m.lives) }

// restart starts a new incarnation, with or without the stored data.
func (m *memory) restart(keep bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lives++
	if !keep {
		m.names, m.maxNames = make(map[string]*entry), 0
		m.oldest, m.newest = nil, nil
		m.values = values{}
		m.record = model.Record{Member: m.member}
	}
	m.record.Restart(m.run())
}

// Apply implements modelstore.Applier.
func (m *memory) Apply(req core.Request) (response core.Response, wakes []core.Wake) {
	_ = m.Update(context.Background(), req.Key, func(rec *model.Record, state *model.KeyState, now model.Time) { // never fails
		response, wakes = model.ApplyWithWakes(rec, state, req, now)
	})
	return response, wakes
}

// Update implements modelstore.Backend: f may change the record and a name.
func (m *memory) Update(_ context.Context, key string, f func(*model.Record, *model.KeyState, model.Time)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.now()
	if key == "" {
		f(&m.record, nil, now)
		return nil
	}
	e, known := m.names[key]
	if !known {
		e = &entry{}
	}
	f(&m.record, &e.state, now)
	if !known && e.state.IdleAt() > now {
		e.key = strings.Clone(key) // avoids retaining a larger string that key is part of
		m.names[e.key] = e
		m.maxNames = max(m.maxNames, len(m.names))
		m.push(e, now)
	}
	m.sweep(now)
	return nil
}

// View implements modelstore.Backend: f sees copies.
func (m *memory) View(_ context.Context, key string, f func(*model.Record, *model.KeyState, model.Time)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	record, state := m.record, &model.KeyState{}
	if e, known := m.names[key]; known {
		*state = e.state.Clone()
	}
	f(&record, state, m.now())
	return nil
}

// push appends an entry to the sweep queue. The queue is not ordered by due, so a key may be
// dropped one TTL late, but it is cheaper than a heap.
func (m *memory) push(e *entry, now model.Time) {
	e.due, e.next = max(e.state.IdleAt(), now.Add(sweepAgain)), nil
	if m.oldest == nil {
		m.oldest = e
	} else {
		m.newest.next = e
	}
	m.newest = e
}

// sweep drops a few idle keys.
func (m *memory) sweep(now model.Time) {
	for range sweepBatch {
		e := m.oldest
		if e == nil || e.due > now {
			return
		}
		m.oldest = e.next
		m.record.Advance(now)
		if !e.state.Idle(&m.record, now) {
			m.push(e, now)
			continue
		}
		delete(m.names, e.key)
		if m.maxNames >= shrinkFrom && len(m.names) <= m.maxNames/shrinkBy {
			m.shrink()
		}
	}
}

// shrink copies the map, because Go maps do not release memory. The cost is amortized over three
// deletions per copied key.
func (m *memory) shrink() {
	names := make(map[string]*entry, len(m.names))
	maps.Copy(names, m.names)
	m.names, m.maxNames = names, len(names)
}

// watchers holds the watches by name.
type watchers struct {
	mu     sync.Mutex
	byName map[string]map[*watcher]struct{}
}

type watcher struct{ notify func(quorum.Wake) }

// Watch implements [quorum.Watcher]. The store has no timer, so it reports an expired vote only at
// the next request for the key.
func (s *Store) Watch(ctx context.Context, r quorum.Request, notify func(quorum.Wake)) error {
	w := &watcher{notify}
	s.memory.watchers.add(r.Key, w)
	defer s.memory.watchers.remove(r.Key, w)
	notify(quorum.Wake{Kind: quorum.WakeStarted})
	<-ctx.Done()
	return nil
}

func (s *watchers) add(key string, w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		s.byName = map[string]map[*watcher]struct{}{}
	}
	if s.byName[key] == nil {
		s.byName[key] = map[*watcher]struct{}{}
	}
	s.byName[key][w] = struct{}{}
}

func (s *watchers) remove(key string, w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byName[key], w)
	if len(s.byName[key]) == 0 {
		delete(s.byName, key)
	}
}

// Tell delivers a key's events to its watchers. modelstore calls it after releasing the mutex, so
// events may arrive out of order, as they may with any store.
func (m *memory) Tell(key string, wakes []quorum.Wake) {
	m.watchers.mu.Lock()
	var all []*watcher
	for w := range m.watchers.byName[key] {
		all = append(all, w)
	}
	m.watchers.mu.Unlock()
	for _, w := range all {
		for _, wake := range wakes {
			w.notify(wake)
		}
	}
}

var _ quorum.Watcher = (*Store)(nil)
