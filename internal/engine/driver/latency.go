package driver

import (
	"sync"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
)

// Latency is a concurrency-safe [core.Health] that tracks the latency of a set's stores. It
// determines the query order and the hedging delay, but never affects how a response is
// interpreted.
type Latency struct {
	mu     sync.Mutex
	stores int
	learnt core.Health
}

// NewLatency returns a Latency for the given number of stores.
func NewLatency(stores int) *Latency { return &Latency{stores: stores} }

func (l *Latency) sent(now clock.Instant, store int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.learnt.Sent(now, store)
}

func (l *Latency) ended(now clock.Instant, store int, took time.Duration, healthy bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.learnt.Ended(now, store, took, healthy)
}

// current returns the estimates at now.
func (l *Latency) current(now clock.Instant) core.Latency {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.learnt.Latency(now, l.stores)
}
