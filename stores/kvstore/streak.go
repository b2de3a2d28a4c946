package kvstore

import (
	"context"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/hint"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// This file keeps busy clients from locking out all others. A conditional write succeeds only if the lock is unchanged
// for a whole round trip. If some clients take and release it every 5 ms, a waiter that is 20 ms away can never even join
// the queue. The clients that keep a lock that busy therefore leave gaps, in which they start no acquisition. The gaps
// follow the server's clock, so all clients leave the same ones. Holders and queued waiters never wait for a gap.

const (
	gapPeriod  = 2 * time.Second
	gapLength  = 200 * time.Millisecond // enough for short holds to end, and for a waiter to read and then write
	gapReserve = 4                      // the round trips for which a delayed call still has time

	quietTime  = 50 * time.Millisecond // a break between two writes that lets any client in the server's region write
	longStreak = time.Second
)

// streak is a series of this client's writes to one lock, each of which closely followed an earlier write by any client.
type streak struct{ began, ended time.Time }

func (s streak) forgotten() bool { return time.Since(s.ended) > longStreak }

// noteStreak records a write of a lock that had been unchanged for the given time.
func (s *Store) noteStreak(key string, unchanged time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	prune(s.streaks, streak.forgotten)
	now, last := time.Now(), s.streaks[key]
	if unchanged >= quietTime || last.forgotten() {
		last.began = now
	}
	s.streaks[key] = streak{last.began, now}
}

func (s *Store) isOnLongStreak(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.streaks[key]
	return last.ended.Sub(last.began) >= longStreak && !last.forgotten()
}

// awaitEndOfGap delays a new acquisition that falls into a gap. It leaves the call half of its time, and at least gapReserve.
func (c *call) awaitEndOfGap(ctx context.Context, key string) {
	isNew := c.verb == request.Acquire && c.request.Kind == quorum.KindNew
	if !isNew || !c.isOnLongStreak(key) || c.appearsIn(&c.cached(key).lock) {
		return
	}
	v := c.latest.Load()
	serverTime := v.status.Time.Add(c.config.Clock.Now().Sub(v.received))
	gapLeft := gapLength - serverTime.Sub(serverTime.Truncate(gapPeriod))
	left := partOfTimeLeft(ctx, 1, gapPeriod)
	if deadline := hint.OriginOf(ctx).Deadline; !deadline.IsZero() {
		left = min(left, time.Until(deadline))
	}
	if d := min(gapLeft, left/2, left-gapReserve*time.Duration(c.latency.Load())); d > 0 {
		delay.Sleep(ctx, d)
	}
}
