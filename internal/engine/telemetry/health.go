package telemetry

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/clock"
)

const (
	// RepeatReport is the minimum interval between reports of one failure, so that an outage does
	// not flood the log.
	RepeatReport = time.Minute
	// recoveredAfter is how long a store must go without failures to count as recovered. One
	// success is not enough: a store that cannot grant locks may still release them.
	recoveredAfter = 10 * time.Second
)

// Health decides which of one store's responses are reported, because a store that is down may fail thousands of calls a
// second. It reports the first failure, then at most one per RepeatReport with the number of failures in between, and the
// recovery. The zero value is a healthy store.
type Health struct {
	failing   atomic.Bool // lets responses from a healthy store skip the mutex
	duplicate atomic.Bool // already reported as a duplicate

	mu          sync.Mutex
	first, last clock.Instant // failures since the store was last healthy
	reported    clock.Instant
	count       int             // failures since the last report
	advised     map[string]bool // advice that was already reported
}

// Failed records a failure. If a report is due, count is the number of failures since the last one.
func (h *Health) Failed(now clock.Instant) (count int, due bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last = now
	if !h.failing.Swap(true) {
		h.first, h.reported = now, now.Add(-RepeatReport)
	}
	h.count++
	count, due = h.count, now.Sub(h.reported) >= RepeatReport
	if due {
		h.reported, h.count = now, 0
	}
	return count, due
}

// Recovering reports whether a success would now end a period of failures.
func (h *Health) Recovering(now clock.Instant) bool {
	if !h.failing.Load() {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return now.Sub(h.last) >= recoveredAfter
}

// Succeeded records a success. If it ends a period of failures, Succeeded returns the length of
// that period and the number of unreported failures.
func (h *Health) Succeeded(now clock.Instant) (lasted time.Duration, count int, recovered bool) {
	if !h.failing.Load() {
		return 0, 0, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.last) < recoveredAfter || !h.failing.Swap(false) {
		return 0, 0, false
	}
	count, h.count = h.count, 0
	return now.Sub(h.first), count, true
}

// NewAdvice reports whether the store gives this advice for the first time.
func (h *Health) NewAdvice(text string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.advised == nil {
		h.advised = map[string]bool{}
	}
	known := h.advised[text]
	h.advised[text] = true
	return !known
}

// NewDuplicate reports whether the store was found to duplicate another server for the first time.
// One report is enough, because the condition lasts until the set is reconfigured.
func (h *Health) NewDuplicate() bool { return !h.duplicate.Swap(true) }
