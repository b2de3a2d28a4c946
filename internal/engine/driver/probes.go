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
// once the store has responded to anyone. After an unknown outcome, each waiter also repeats its rollback, so the same
// applies to those. First attempts, the requests of a held lease, and a lease's final release or rollback are always sent.

const (
	// In each probeWindow, a failed store receives probeLimit retries of an Acquire, and as many of a rollback. The second
	// half of them is reserved for other keys, so that one key that fails rapidly cannot use up the probes.
	probeLimit  = 4
	probeWindow = 250 * time.Millisecond
	// A waiter's first freeRetries retries are always sent. After a brief outage, it would otherwise compete for the probes
	// with the waiters whose keys keep failing. Fewer would not do, because two or three often come within 10 ms.
	freeRetries = 5
)

// retrier is an [Owner] whose requests may be dropped. Retries reports whether a request is the retry of a caller who
// waits out an outage. failed is true if the machine's own requests to that store keep failing.
type retrier interface{ Retries(failed bool) bool }

// probes is the state of a store whose latest request with some verb has failed. It is zero for any other store.
type probes struct {
	failure error    // set and cleared by Latency.recordResult
	keys    []string // of the requests admitted in the current window
	until   clock.Instant
}

// probesFor returns the state for an Acquire or a Release. They are separate, because a store that fails only to
// acknowledge votes must still receive their rollbacks. The caller holds mu.
func (l *Latency) probesFor(store int, verb core.Verb) *probes {
	if verb == core.Release {
		return &l.probes[store].release
	}
	return &l.probes[store].acquire
}

// admitRetry returns nil if a retry may be sent, and otherwise the store's latest failure.
func (l *Latency) admitRetry(now clock.Instant, c *core.Call) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.probesFor(c.Store, c.Req.Verb)
	if now >= p.until {
		p.keys, p.until = nil, now.Add(probeWindow)
	}
	if p.failure == nil || len(p.keys) == probeLimit || (len(p.keys) >= probeLimit/2 && slices.Contains(p.keys, c.Req.Key)) {
		return p.failure
	}
	p.keys = append(p.keys, c.Req.Key)
	return nil
}

// mayDrop reports whether c is a retry that needs a probe. The caller holds the lock.
func (d *Driver) mayDrop(c *core.Call) bool {
	owner, ok := d.owner.(retrier)
	switch last := d.Last(c.Store); {
	case ok && c.Req.Verb == core.Acquire:
		// A waiter rarely tries a longer timeout (see limitDoublings in package core), and on slow stores only that call can succeed.
		lengthened := last.failures > 0 && c.Req.Limit > last.limit
		return !lengthened && owner.Retries(last.failures > freeRetries)
	case ok && c.Req.Verb == core.Release:
		return last.releaseFailed && owner.Retries(true)
	}
	return false
}

// dropRetries returns the calls to send, and fails the others. The caller holds the lock.
func (d *Driver) dropRetries(sent Sent, calls []core.Call) []core.Call {
	latency := sent.config.Latency
	return slices.DeleteFunc(calls, func(c core.Call) bool {
		if !d.mayDrop(&c) {
			return false
		}
		failure := latency.admitRetry(sent.At, &c)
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
