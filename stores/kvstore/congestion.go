package kvstore

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum"
)

// This file finds the shared locks to which several clients write at the same time. Each caller of a semaphore
// writes its count lock twice, so the semaphore must then admit them in order, or its releases time out.

// congestionMemory is how long a lock counts as congested after a conflict. A caller that has waited in order has
// not written for seconds. Its own acquisition is no guide either, since a client whose release has just won usually
// wins again. Even a brief conflict counts, because the order itself keeps conflicts brief.
const congestionMemory = 10 * time.Second

func isRecentConflict(at time.Time) bool { return time.Since(at) < congestionMemory }

// recentWrite is how long a write counts as recent, as a multiple of the duration of a write.
const recentWrite = 4

// noteConflict records that a write to a shared lock was decided on snap, took the given time, and lost a conflict.
//
// A wrong guess counts only if it was based on this client's own recent write. A client that writes without pause
// loses nothing else, while it makes the others time out. A guess that was based on a read can be wrong without
// any other client, because the read may have returned after a later write.
func (b *batch) noteConflict(snap *snapshot, took time.Duration) {
	outdated := snap.guessed && time.Since(snap.entry.written) > recentWrite*took
	shared := slices.ContainsFunc(b.jobs, func(j *job) bool { return j.call.request.Mode == quorum.ModeShared })
	if outdated || !shared {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	prune(b.congestion, func(at time.Time) bool { return !isRecentConflict(at) })
	b.congestion[b.key] = time.Now()
}

// forgetLastWrite clears the time of the cached write after another write has failed. The failed write may have
// been applied, so the next wrong guess is no evidence of congestion.
func (b *batch) forgetLastWrite() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.cache[b.key]; e != nil {
		b.cache[b.key] = &entry{lock: e.lock, version: e.version}
	}
}

func (s *Store) isCongested(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.congestion[key]
	return ok && isRecentConflict(at)
}
