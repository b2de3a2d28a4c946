package batch

import (
	"runtime"
	"sync"
	"time"
)

// Wave tells stores when a [Caller] has submitted all the requests that it starts together, so that they
// need not wait for a timer. It counts keys across all stores, because not every key reaches every store.
// A nil Wave is complete.
type Wave struct {
	began time.Time

	mu      sync.Mutex
	missing map[string]bool
	sends   []func()
}

// waveLimit ends a wave that lacks a key, for example because its lease is parked.
const waveLimit = 10 * GatherTime

// NewWave returns a wave that is complete once each of the keys has arrived.
func NewWave(keys ...string) *Wave {
	w := &Wave{began: time.Now(), missing: make(map[string]bool, len(keys))}
	for _, key := range keys {
		w.missing[key] = true
	}
	return w
}

// Arrive records that a store has queued a request for key, or that there will be none. The arrival that
// completes the wave calls its own send and those of the earlier arrivals. Later arrivals have no effect.
// A wave that stays incomplete keeps send, which therefore must not refer to the request.
func (w *Wave) Arrive(key string, send func()) {
	if w.isComplete() {
		return
	}
	w.mu.Lock()
	if len(w.missing) > 0 {
		w.sends = append(w.sends, send)
	}
	delete(w.missing, key)
	var sends []func()
	if len(w.missing) == 0 {
		sends, w.sends = w.sends, nil
	}
	w.mu.Unlock()
	if sends != nil {
		runtime.Gosched() // lets the last key's requests reach the other stores
	}
	for _, send := range sends {
		send()
	}
}

func (w *Wave) isComplete() bool {
	if w == nil || time.Since(w.began) > waveLimit {
		return true
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.missing) == 0
}
