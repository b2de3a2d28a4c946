package simulation

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Faults at random times rarely fall within a write, and two writes rarely meet in a store. This
// file causes both on purpose.

// drawWrites enables the variations of writes that suit the workloads.
func (on features) drawWrites(r *random) {
	if r.oneIn(2) && (on[workValues] || on[workOnce]) {
		on[writeMinority] = true
	}
	if r.oneIn(2) && on[workValues] {
		on[writeRacing] = true
	}
}

// maybeIsolateWrite is called before a write of key. It sometimes cuts the process off from all other
// stores, possibly until its lease has expired.
func (l *link) maybeIsolateWrite(key string) {
	s, r := l.process.sim, l.random
	ofWorkload := key == valueKey || strings.HasPrefix(key, jobKey+"#")
	if !s.on[writeMinority] || !ofWorkload || s.healed() || !r.oneIn(8) {
		return
	}
	s.breakNetwork(l.process, allStores&^only(l.id), netRefuse, pick(r, r.upTo(time.Second), 2*s.initial.maxTTL))
}

// holdLimit is how long a write waits for a competing write.
const holdLimit = 20 * time.Millisecond

// writeRace is a pair of writes that replace the same value in one store.
type writeRace struct {
	old, firstPut string
	began         time.Duration
	met           chan struct{} // closed when the second write arrives
	winners       atomic.Int32
}

// heldWrites holds the write that is waiting for a competing write in each store.
type heldWrites struct {
	mu      sync.Mutex
	waiting [maxStores]*writeRace
}

// awaitRival delays a write until another arrives that expects the same value, and returns their race,
// if any. It affects only every third store, so an operation usually completes without the delayed
// write, which then meets that of the next operation.
func (l *link) awaitRival(ctx context.Context, key, old, put string) *writeRace {
	s := l.process.sim
	if !s.on[writeRacing] || key != valueKey || put == old || l.id%3 != 0 {
		return nil
	}
	race, second := s.heldWrites.join(l.id, &writeRace{old: old, firstPut: put, began: s.now(), met: make(chan struct{})})
	if second {
		return race
	}
	limit := time.NewTimer(holdLimit)
	defer limit.Stop()
	select {
	case <-race.met:
	case <-limit.C:
	case <-ctx.Done():
	}
	return race
}

// join returns the race of the store's waiting write if own competes with it. Otherwise own becomes the waiting write.
func (h *heldWrites) join(store int, own *writeRace) (race *writeRace, second bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	first := h.waiting[store]
	if first == nil || first.old != own.old || first.firstPut == own.firstPut {
		h.waiting[store] = own
		return own, false
	}
	h.waiting[store] = nil
	close(first.met)
	return first, true
}

// checkRaceWinner is called for a write that the store reports as applied. Both writes can end up
// with their own value only if the store loses data, or if a copy brings one of the values.
func (l *link) checkRaceWinner(race *writeRace) {
	s := l.process.sim
	window := s.from(race.began)
	if race.winners.Add(1) > 1 && s.timeline.affected(nil, window, recovering|erased|raised) == 0 && !s.timeline.changing(window) {
		s.fail("safety/two swaps succeed", "%s replaced %q twice", l.Name(), race.old)
	}
}
