package driver

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file keeps the load on a failed store from growing with the number of waiters. For example, 300 callers wait for
// different keys, and each retries twice a second, which takes a new connection. The driver sends only a few of those
// retries, the probes, and reports the others as undelivered. The waiters back off as usual, and their next retry is sent
// once the store has responded to anyone. First attempts, renewals and releases are always sent.

// In each probeWindow, a failed store receives the retries of probeKeys keys. Counting keys instead of requests keeps
// one key that fails rapidly from using up the probes.
const (
	probeKeys   = 4
	probeWindow = 250 * time.Millisecond
)

// retrier is an [Owner] whose requests may be dropped. Retries reports whether an Acquire is the retry of a caller who
// waits out an outage. failed is true if the machine's previous request to that store has failed.
type retrier interface{ Retries(failed bool) bool }

// probes is the state of a store whose latest Acquire has failed. It is zero for any other store.
type probes struct {
	failure error    // set and cleared by Latency.recordResult
	keys    []string // admitted in the current window
	until   clock.Instant
}

// admitRetry returns nil if a retry for key may be sent to a store, and otherwise the store's latest failure.
func (l *Latency) admitRetry(now clock.Instant, store int, key string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := &l.probes[store]
	if now >= p.until {
		p.keys, p.until = nil, now.Add(probeWindow)
	}
	switch {
	case p.failure == nil || slices.Contains(p.keys, key):
	case len(p.keys) < probeKeys:
		p.keys = append(p.keys, key)
	default:
		return p.failure
	}
	return nil
}

// dropRetries returns the calls to send, and fails the others. The caller holds the lock.
func (d *Driver) dropRetries(sent Sent, calls []core.Call) []core.Call {
	latency := sent.config.Latency
	owner, mayRetry := d.owner.(retrier)
	return slices.DeleteFunc(calls, func(c core.Call) bool {
		if c.Req.Verb != core.Acquire || !mayRetry || !owner.Retries(d.Last(c.Store).failed) {
			return false
		}
		failure := latency.admitRetry(sent.At, c.Store, c.Req.Key)
		if failure != nil {
			s := sent.For(&c)
			latency.recordSent(s)
			// The goroutine exits once the caller has unlocked the driver and the reply is delivered.
			go d.Finish(s, Reply{Response: core.Response{Outcome: core.Undelivered}, Err: failure, Dropped: true})
		}
		return failure != nil
	})
}

// failed reports whether a store has neither granted nor rejected a request.
func (r *Reply) failed() bool { return !r.Healthy && r.Response.Outcome != core.Mismatch }
