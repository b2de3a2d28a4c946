package semaphore

import (
	"sync"
	"sync/atomic"
	"time"
)

// This file estimates how long a semaphore's slots are held. Waiters are served in order only if holds are long, because
// ordering them takes a few round trips per caller: that is negligible for holds of a second, but would leave most slots
// empty for holds of a millisecond. See [Waiter.UntilOrdered].

// maxRemembered bounds the memory of a Locker that uses many semaphores.
const maxRemembered = 1024

// History has the Memory of each of a Locker's semaphores. The zero value is ready to use.
type History struct {
	mu  sync.Mutex
	all map[string]*Memory
}

// Memory is what a Locker knows about a semaphore between its calls.
type Memory struct {
	Holds   Holds
	Backlog Backlog
}

// Of returns the Memory of the semaphore key.
func (h *History) Of(key string) *Memory {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all[key] == nil {
		if h.all == nil || len(h.all) == maxRemembered {
			h.all = map[string]*Memory{}
		}
		h.all[key] = new(Memory)
	}
	return h.all[key]
}

// Holds estimates how long slots are held. The zero value knows no hold. It is safe for concurrent use.
type Holds struct{ mean atomic.Int64 }

// Mean returns the estimate, or 0 until a slot has ended.
func (h *Holds) Mean() time.Duration { return time.Duration(h.mean.Load()) }

// Record updates the mean, in which the latest hold has a weight of a quarter. The first one counts double, so that a
// single short hold does not end the order. An unusually long one is capped, because a stall of the holders would
// otherwise make the resulting backlog wait in order, which drains it slowly.
func (h *Holds) Record(hold time.Duration) {
	if mean := h.Mean(); mean > 0 {
		hold = (3*mean + min(hold, max(2*mean, slotWait/4))) / 4
	} else {
		hold *= 2
	}
	h.mean.Store(int64(max(hold, 1)))
}
