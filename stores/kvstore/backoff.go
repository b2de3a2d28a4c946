package kvstore

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file computes the pauses after a throttled request or a conflicting write. Suppose that 50 waiters poll a
// DynamoDB table that has too little capacity. If they retried at once, they would use all of it, and the holder could
// not renew. Waiters therefore pause for up to seconds, and holders only briefly.
//
// Throttling starts a backoff, a period in which the scheduler (schedule.go) delays this client's requests for all
// locks. A turn is the scheduler's permission to use the driver, and is unrelated to a turn in a lock's queue. The
// backoff consists of pauses that begin when a turn ends. The more of the recent turns were throttled, the longer each
// pause is. The scheduler shortens the pauses for holders; see [scheduler.enqueue].
//
// A conflict is a conditional write that fails because another client wrote the lock first. The pause that follows is
// independent of the backoff, and is a multiple of the time that the failed write took. A waiter that loses a conflict
// yields instead, which means that this client's waiters for that lock only read for a while (yield.go).

const (
	// A backoff ends briefBackoff after the last throttled turn, plus the time for which the throttling had lasted by
	// then. For example, after 5 s of throttling it continues for 7 s. It continues for at most longestBackoff.
	briefBackoff   = 2 * time.Second
	longestBackoff = 15 * time.Second
	// A pause can reach longestPause once severeShare of about the last shareTurns turns were throttled. Below that, it
	// grows with the share to the power of sharePower, because occasional throttling is rarely this client's fault. For
	// example, a share of 0.15 is half of severeShare, and gives at most 12 s / 64, or about 190 ms.
	longestPause = 12 * time.Second
	severeShare  = 0.3
	shareTurns   = 32
	sharePower   = 6

	// After a conflict, a write pauses for at most this long, depending on whether it changes a vote.
	longestVotePause  = 100 * time.Millisecond
	longestQueuePause = 500 * time.Millisecond
	// A waiter that loses a conflict yields for at most this long, which may exceed its call's timeout.
	longestYield = 3 * time.Second
	// The limit on a waiter's pause is multiplied by this factor with each conflict; see queuePause.
	queuePauseFactor = 8
)

// backoff pauses a client according to the share of its recent turns that the server throttled.
type backoff struct {
	share       float64   // a moving average
	began, ends time.Time // of the last backoff
	resume      time.Time // the end of the current pause
	cause       error     // the driver's last report
}

// note records the result of a turn, where k is the kind of the job that obtained it. A pause follows each throttled
// turn. During the backoff, one also follows each turn of a waiter, which would otherwise use up the capacity in
// bursts. A pause is shortened at random by up to a quarter, and never outlasts the backoff.
func (b *backoff) note(now time.Time, k kind, err error) {
	b.share -= b.share / shareTurns
	if errors.Is(err, ErrThrottled) {
		if now.After(b.ends.Add(briefBackoff)) {
			b.began = now
		}
		b.share += 1.0 / shareTurns
		b.ends, b.cause = now.Add(min(briefBackoff+now.Sub(b.began), longestBackoff)), withoutOutcome(err)
	} else if k != waiting || now.After(b.ends) {
		return
	}
	severity := math.Pow(min(b.share/severeShare, 1), sharePower)
	limit := min(time.Duration(severity*float64(longestPause)), b.ends.Sub(now))
	b.resume = now.Add(limit - rand.N(limit/4+1))
}

// conflictPause returns the longest pause before a write is repeated that has lost n times against
// other clients. It took the given time, and would have replaced before with after.
//
// Holders make room only for other holders, so the only holder of a lock never pauses. Writes that
// change only the queue spread out according to its length, which leaves gaps for the holders.
func conflictPause(before, after *lock, n int, took time.Duration) time.Duration {
	if changesVotes(&before.state, &after.state) {
		others := max(before.votes(), after.votes(), 1) - 1
		return min(time.Duration(min(n, others))*took, longestVotePause)
	}
	return min(queuePause(before, n, took), longestQueuePause)
}

// queuePause returns the limit on the pause after a write to l's queue has lost n conflicts. The unit is took, the
// duration of that write. For example, with 9 waiters in the queue, the limit is 8, 64 and then always 80 times took.
// The callers also apply a fixed maximum.
func queuePause(l *lock, n int, took time.Duration) time.Duration {
	writes := min(math.Pow(queuePauseFactor, float64(n)), float64(mostPausedWrites(l)))
	return time.Duration(writes) * took
}

// mostPausedWrites returns the longest pause of a waiter for l, as a multiple of the duration of one write.
func mostPausedWrites(l *lock) int { return queuePauseFactor * (1 + len(l.state.Queue)) }

// partOfTimeLeft returns the nth part of the time until ctx's deadline, but at most limit.
func partOfTimeLeft(ctx context.Context, n, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(max(time.Until(deadline), 0)/n, limit)
	}
	return limit
}

// pause waits for a random time below limit, and leaves at least half of ctx's time.
func pause(ctx context.Context, limit time.Duration) error {
	limit = partOfTimeLeft(ctx, 2, limit)
	if limit > 0 && !delay.Sleep(ctx, randomBelow(limit)) {
		return ctx.Err()
	}
	return nil
}

func randomBelow(limit time.Duration) time.Duration { return rand.N(max(limit, 1)) }
