package pgstore

import (
	"context"
	"errors"
	"slices"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/batch"
)

// This file sends the requests of one [batch.Caller] through a [batch.Lane]. A call that waits for all
// slots of a semaphore would otherwise open a connection for each.

// callerOf returns the caller whose connection o shares, or nil. A renewal never joins that caller's batches.
func (s *Store) callerOf(ctx context.Context, o *operation) *batch.Caller {
	if o.verb == quorum.VerbExtend || !s.fitsBatch(o) {
		return nil
	}
	return batch.OriginOf(ctx).Caller
}

// laneOf returns the caller's lane, which takes its timing from the first request.
func (s *Store) laneOf(ctx context.Context, caller *batch.Caller, o *operation) *batch.Lane[*operation, reply] {
	return batch.For(caller, s, func() *batch.Lane[*operation, reply] {
		return &batch.Lane[*operation, reply]{
			Send: s.sendAtLeastOne, Compatible: compatible, MaxSize: maxBatch, Drop: dropSurplus,
			AllowRepeat: s.duplicates.allow, Repeat: s.sendBatch, // which skips locked rows
			Timeout: o.Limit, RoundTrip: batch.OriginOf(ctx).RoundTrip, HasSpare: s.hasSpare, Idle: &s.lender,
		}
	})
}

func dropSurplus(ctx context.Context, o *operation) error {
	if o.verb == quorum.VerbAcquire && batch.OriginOf(ctx).IsAbandoned() {
		return batch.ErrSurplus
	}
	return nil
}

// sendFor executes o in a batch of the caller. If a batch skips o, it joins the next one.
func (s *Store) sendFor(ctx context.Context, caller *batch.Caller, o *operation) (reply, error) {
	lane, earlierWait := s.laneOf(ctx, caller, o), s.lastConnWait.Load()
	for {
		a, err := lane.Do(ctx, o.Key, o)
		if errors.Is(err, batch.ErrNoConnection) {
			return a, s.connectError(ctx, earlierWait)
		}
		if !errors.Is(err, errNotBatched) || !s.fitsBatch(o) {
			return a, err
		}
	}
}

// hasSpare reports whether another request would leave the pool at its size, or at two connections. A
// slow server makes all requests overdue, and must not receive more connections for that.
func (s *Store) hasSpare() bool {
	idle, busy := s.db.stats()
	if s.owned != nil {
		busy = int(s.owned.Stat().TotalConns()) // includes those that are still connecting
	}
	return (idle > 0 || busy < 2) && !s.testsConnection()
}

// testsConnection reports whether the listener or the address check is connecting. Each needs the spare
// connection to test its own.
func (s *Store) testsConnection() bool {
	if !s.addressCheck.running.TryLock() {
		return true
	}
	s.addressCheck.running.Unlock()
	s.listener.mu.Lock()
	defer s.listener.mu.Unlock()
	return s.listener.stop != nil && !s.listener.listening
}

// sendAtLeastOne is like sendCalls, but sends the first call alone if the batch has skipped them all.
// That call waits for its row, so repeated batches make progress.
func (s *Store) sendAtLeastOne(ctx context.Context, calls []*batchCall) {
	s.sendCalls(ctx, calls)
	if !slices.ContainsFunc(calls, func(c *batchCall) bool { return !errors.Is(c.Err, errNotBatched) }) {
		s.sendCalls(ctx, calls[:1])
	}
}
