package driver

import (
	"sync"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Latency is a concurrency-safe [core.Health] that tracks the latency of a set's stores. It
// determines the query order, the hedging delay and which retries are sent, but never affects how a
// response is interpreted.
type Latency struct {
	mu        sync.Mutex
	stores    int
	estimates core.Health
	probes    []struct{ acquire, release probes } // by store
}

// NewLatency returns a Latency for the given number of stores; see [core.Health] for preferred.
func NewLatency(stores int, preferred core.Mask) *Latency {
	return &Latency{stores: stores, estimates: core.Health{Preferred: preferred}, probes: make([]struct{ acquire, release probes }, stores)}
}

func (l *Latency) recordSent(s Sent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !s.lingers {
		l.estimates.RecordSent(s.At, s.Store)
	}
}

func (l *Latency) recordResult(now clock.Instant, s Sent, r Reply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case (s.Verb != core.Acquire && s.Verb != core.Release) || r.Dropped:
	case r.failed():
		l.probesFor(s.Store, s.Verb).failure = r.Err
	default:
		*l.probesFor(s.Store, s.Verb) = probes{}
	}
	switch {
	case s.lingers:
		l.estimates.RecordLingered(now, s.Store, r.Healthy)
	case r.Dropped:
		l.estimates.RecordDropped(s.Store)
	default:
		l.estimates.RecordResult(now, s.Store, now.Sub(s.At), r.Healthy)
	}
}

// current returns the estimates at now.
func (l *Latency) current(now clock.Instant) core.Latency {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.estimates.Latency(now, l.stores)
}
