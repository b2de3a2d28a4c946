package kvstore

import (
	"context"
	"time"

	batching "github.com/quorumlock/quorum/internal/engine/batch"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file keeps a busy client from locking out all others. A conditional write succeeds only if the lock is unchanged
// for a whole round trip. If one client takes and releases it every 5 ms, a waiter that is 20 ms away can never even join
// the queue. A client that has been a lock's only writer for a second, without a break, therefore leaves a gap in its
// acquisitions. Renewals, releases and conversions never wait for a gap, so it lasts until they have paused too.

const (
	streakPeriod = time.Second            // of a streak before each gap
	streakGap    = 50 * time.Millisecond  // without a write; longer than the round trip of any client in the server's region
	longestGap   = 200 * time.Millisecond // if releases or renewals keep writing the lock
	gapReserve   = 4                      // round trips that a delayed call has left
)

// streak is a series of this client's writes to one lock, without another client's write or an idle streakGap between them.
type streak struct {
	version      string // of the last write
	began, ended time.Time
}

func (s streak) forgotten() bool { return time.Since(s.ended) >= streakGap }

// gapLeft returns how long the current gap lasts if no further write occurs. It is not positive outside a gap.
func (s streak) gapLeft() time.Duration {
	elapsed := time.Since(s.began)%(streakPeriod+longestGap) - streakPeriod
	if elapsed < 0 || s.forgotten() {
		return 0
	}
	return min(streakGap-time.Since(s.ended), longestGap-elapsed)
}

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

// awaitEndOfGap delays an acquisition that falls into a gap. It leaves the call half of its time, and at least gapReserve.
func (s *Store) awaitEndOfGap(ctx context.Context, key string) {
	left := partOfTimeLeft(ctx, 1, streakPeriod)
	if deadline := batching.OriginOf(ctx).Deadline; !deadline.IsZero() {
		left = min(left, time.Until(deadline))
	}
	latest := time.Now().Add(min(left/2, left-gapReserve*time.Duration(s.latency.Load())))
	for {
		s.mu.Lock()
		last := s.streaks[key]
		s.mu.Unlock()
		if d := min(last.gapLeft(), time.Until(latest)); d <= 0 || !delay.Sleep(ctx, d) {
			return
		}
	}
}
