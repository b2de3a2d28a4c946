package kvstore

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	batching "github.com/quorumlock/quorum/internal/batch"
	"github.com/quorumlock/quorum/internal/request"
)

// This file finds the shared locks to which several clients write at the same time. Each caller of a semaphore
// writes its count lock twice, so the semaphore must then admit them in order, or its releases time out.

// congestionMemory is how long a lock counts as congested after a conflict. A caller that has waited in order has
// not written for seconds. Its own acquisition is no guide either, since a client whose release has just won usually
// wins again. Even a brief conflict counts, because the order itself keeps conflicts brief.
const congestionMemory = 10 * time.Second

const (
	// overloadLosses is the number of races that a release must lose to show an overload. Clients that take turns
	// rarely lose as many.
	overloadLosses = 3
	// overloadMemory is brief, because only callers that return at once sustain an overload. A single burst
	// ends sooner without pauses.
	overloadMemory = 250 * time.Millisecond
)

// conflict describes this client's latest conflicts on a shared lock.
type conflict struct {
	at           time.Time
	overloadedAt time.Time     // when a release last showed an overload
	pause        time.Duration // for the next caller after that
}

func (c conflict) forgotten() bool { return time.Since(c.at) >= congestionMemory }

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
	prune(b.congestion, conflict.forgotten)
	c := b.congestion[b.key]
	c.at = time.Now()
	if b.lost >= overloadLosses && slices.ContainsFunc(b.jobs, isRelease) {
		// The pause must outlast the interval between two grants. The fastest write counts, because one may have hung.
		c.overloadedAt, c.pause = c.at, min(2*b.fastestLoss, longestVotePause)
	}
	b.congestion[b.key] = c
}

func isRelease(j *job) bool { return j.call.verb == request.Release }

// forgetLastWrite clears the time of the cached write after another write has failed. The failed write may have
// been applied, so the next wrong guess is no evidence of congestion.
func (b *batch) forgetLastWrite() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.cache[b.key]; e != nil {
		b.cache[b.key] = &entry{lock: e.lock, version: e.version}
	}
}

// reportCongestion informs the caller of a shared acquisition of a recent conflict. Only one caller gets each pause.
func (s *Store) reportCongestion(ctx context.Context, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.congestion[key]
	if c.forgotten() {
		return
	}
	if time.Since(c.overloadedAt) > overloadMemory {
		c.pause = 0
	}
	batching.ReportCongestion(ctx, c.pause)
	s.congestion[key] = conflict{at: c.at}
}
