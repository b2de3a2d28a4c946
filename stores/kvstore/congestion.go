package kvstore

import (
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
)

// This file finds the shared locks that are written faster than their clients can take turns. Each caller of a
// semaphore writes its count lock twice, so the semaphore must then slow down, or its releases time out.

const (
	// A lock is congested if a write loses after the nth part of its timeout. On a distant server, that is any
	// conflict. A longer limit would be reached only after the clients have piled up.
	congestionDivisor = 32
	// It stays so for this long, because a caller that has waited in order has not written for seconds. Its own
	// acquisition is no guide either, since a client whose release has just won usually wins again.
	congestionMemory = 10 * time.Second
)

// noteConflict records congestion if the batch, which has just lost a conflict, has been running for too long.
func (b *batch) noteConflict() {
	running := time.Since(b.began)
	isDelayedReader := func(j *job) bool {
		r := &j.call.request
		return r.Mode == quorum.ModeShared && running >= r.Limit/congestionDivisor
	}
	if !slices.ContainsFunc(b.jobs, isDelayedReader) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.congestion) >= maxCached {
		maps.DeleteFunc(b.congestion, func(_ string, noted time.Time) bool { return time.Since(noted) >= congestionMemory })
	}
	b.congestion[b.key] = time.Now()
}

func (s *Store) isCongested(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	noted, ok := s.congestion[key]
	return ok && time.Since(noted) < congestionMemory
}
