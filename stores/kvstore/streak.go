package kvstore

import (
	"context"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file keeps a busy client from locking out all others. A conditional write succeeds only if the lock is unchanged
// for a whole round trip. If one client takes and releases it every 5 ms, a waiter that is 20 ms away can never even join
// the queue. A client that has been a lock's only writer for a second, without a break, therefore leaves a gap in its
// acquisitions. Renewals and releases never wait for a gap.

const (
	streakPeriod = time.Second           // of a streak, which ends each period with a gap
	streakGap    = 50 * time.Millisecond // longer than the round trip of any client in the server's region
)

// streak is a series of this client's writes to one lock, without another client's write or an idle streakGap between them.
type streak struct {
	version      string // of the last write
	began, ended time.Time
}

func (s streak) forgotten() bool { return time.Since(s.ended) >= streakGap }

// noteStreak records a write that was sent at the given time, and has replaced one version of a lock with another.
func (s *Store) noteStreak(key, before, after string, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	prune(s.streaks, streak.forgotten)
	last, began := s.streaks[key], sent
	if last.version == before && sent.Sub(last.ended) < streakGap {
		began = last.began
	}
	s.streaks[key] = streak{version: after, began: began, ended: time.Now()}
}

// awaitEndOfGap delays an acquisition that falls into a gap, but leaves at least half of ctx's time.
func (s *Store) awaitEndOfGap(ctx context.Context, key string) {
	s.mu.Lock()
	last := s.streaks[key]
	s.mu.Unlock()
	if left := streakPeriod - time.Since(last.began)%streakPeriod; left <= streakGap && !last.forgotten() {
		delay.Sleep(ctx, partOfTimeLeft(ctx, 2, left))
	}
}
