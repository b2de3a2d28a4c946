package lockvalue

import (
	"context"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// KeepComplete calls raise, which raises a store's fencing tokens for a membership change, and keeps the store complete.
// A store is complete only for one [Epoch], a period without data loss that its Base identifies. A raise starts a new one
// like the end of a quarantine does, so the store must be marked again. If that fails, it is restored like any other.
//
// A store that loses data stays in quarantine for at least the given time. So if it was complete before
// the raise and is not in quarantine shortly afterwards, it has lost nothing in between. RaisedAt tells
// clients that find it incomplete in the meantime to wait for it, and not to report a loss.
//
// A concurrent raise also leaves the store incomplete for a moment, so KeepComplete first waits for that
// to pass, for at most patience. If the store has left the set since the raise, moved returns it as a member
// of its next set, and otherwise nil.
func (s *Set) KeepComplete(ctx context.Context, i int, c clock.Clock, quarantine, patience time.Duration, raise func(), moved func() Store) {
	store, start := s.Stores[i], c.Now()
	window := quarantine / 2 // how long "not in quarantine" proves that nothing was lost; the other half is a safety margin
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if store == nil || !awaitComplete(waiting, ctx, store, window) {
		raise()
		return
	}
	_, _ = updateRecord(ctx, store, func(r *record) error {
		r.RaisedAt = time.Now()
		return nil
	})
	raise()
	lostNothing := func(e Epoch) bool { return !e.Quarantined && c.Now().Sub(start) < window }
	if markRaised(ctx, store, lostNothing) != nil {
		if store = moved(); store != nil {
			_ = markRaised(ctx, store, lostNothing)
		}
	}
}

// markRaised marks a store as complete if it has lost nothing. It checks the result, because a concurrent or
// duplicated raise can outdate the mark.
func markRaised(ctx context.Context, store Store, lostNothing func(Epoch) bool) error {
	for range attempts {
		e, err := store.Epoch(ctx)
		if err != nil || !lostNothing(e) {
			return err
		}
		if err := store.MarkComplete(ctx, e.Base); err != nil {
			return err
		}
		if h, err := Probe(ctx, store); err != nil || h.Complete {
			return err
		}
	}
	return nil
}

const maxRaisePause = 50 * time.Millisecond

// awaitComplete reports whether a store is complete. While its latest raise is within window and may still be marked,
// it polls until waiting is done. The requests use calls, because canceling one could close the connection.
func awaitComplete(waiting, calls context.Context, store Store, window time.Duration) bool {
	for pause := time.Millisecond; waiting.Err() == nil; pause = min(2*pause, maxRaisePause) {
		a, err := read(calls, store, RecordKey)
		if err != nil || a.Complete || time.Since(decodeRecord(a.Value).RaisedAt) >= window {
			return err == nil && a.Complete
		}
		delay.Sleep(waiting, pause)
	}
	return false
}
