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

// currentWrites is the age, in writes, up to which a wrong guess about an entry counts as a conflict. A client
// that writes without pause loses nothing but such guesses, while it makes the others time out.
const currentWrites = 4

// noteConflict records that a write to a shared lock was decided on snap, took the given time, and lost a conflict.
// It ignores other locks, and guesses that were merely outdated.
func (b *batch) noteConflict(snap *snapshot, took time.Duration) {
	outdated := snap.guessed && time.Since(snap.entry.seen) > currentWrites*took
	shared := slices.ContainsFunc(b.jobs, func(j *job) bool { return j.call.request.Mode == quorum.ModeShared })
	if outdated || !shared {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	prune(b.congestion, func(at time.Time) bool { return !isRecentConflict(at) })
	b.congestion[b.key] = time.Now()
}

func (s *Store) isCongested(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.congestion[key]
	return ok && isRecentConflict(at)
}
