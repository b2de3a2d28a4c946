package lockvalue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file preserves values through a membership change. For example, when the set A, B, C becomes B, C, D, a value
// that only A and B have would be missing from the new quorum C, D. [Set.Transfer] copies it before the new set is
// used.
//
// A change also raises the stores' fencing tokens. To a store, such a raise is the same as the end of a quarantine, so
// it reports its values as incomplete afterwards. [Set.KeepComplete] undoes that for a store that has lost nothing.

// ErrNoDestination means that there are values, but too few of the new stores support them.
var ErrNoDestination = errors.New("too few of the new stores support values")

// Transfer copies every value that a quorum of from has acknowledged to a quorum of to, whose stores
// are those for which member returns true. Concurrent writers must write to a quorum of both.
func (s *Set) Transfer(ctx context.Context, from, to Quorum, member func(store int) bool) (err error) {
	for range attempts {
		if err = s.transfer(ctx, from, to, member); err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

func (s *Set) transfer(ctx context.Context, from, to Quorum, member func(int) bool) error {
	v := s.survey(ctx)
	if !from(func(i int) bool { return !errors.Is(v[i].err, ErrUnsupported) }) {
		return nil // no write can have succeeded
	}
	// Data loss in an opened set also requires a restoration, and no client may be running to do it.
	mayHelp := func(i int) bool { return v.complete(i) || !v.responded(i) }
	if !s.covers(from, v.complete) || !s.covers(s.WriteQuorum(ctx), mayHelp) {
		if err := s.restoreInTurn(ctx, func() bool { return false }, nil); err != nil {
			return err
		}
		v = s.survey(ctx)
	}
	targets := v.filter(func(i int) bool { return member(i) && v.voting(i) })
	keys := s.listKeys(ctx, v)
	hasValues := slices.ContainsFunc(keys, isUserKey)
	if hasValues {
		if err := s.CheckDurable(to); err != nil { // the survey has queried the stores
			return err
		}
	}
	check := func() error {
		switch {
		case !s.covers(from, v.complete):
			return s.explain(errors.New("too few of the old stores can provide their values"), v)
		case !hasValues || to(v.voting):
			return nil
		case !to(func(i int) bool { return s.Stores[i] != nil }):
			return ErrNoDestination
		}
		return s.explain(errors.New("too few of the new stores accepted the values"), v)
	}
	for batch := range slices.Chunk(keys, batchSize) {
		if check() != nil {
			break
		}
		s.copyBatch(ctx, v, batch, targets)
	}
	if err := check(); err != nil {
		return err
	}
	// The new set may have been opened by a faster operator and have acknowledged writes since.
	if slices.ContainsFunc(targets, v.pending) && !s.covers(s.WriteQuorum(ctx), v.complete) {
		return s.explain(errors.New("the new set may be in use, and too few of its stores can provide their values"), v)
	}
	s.markComplete(ctx, v, targets)
	return check()
}

// KeepComplete calls raise, which starts a new epoch in a store that has lost no data, and carries
// the store's completeness over to that epoch. If that fails, the store is restored like any other.
//
// A store that loses data stays in quarantine for at least the given time. So if it was complete before
// the raise and is not in quarantine shortly afterwards, it has lost nothing in between. RaisedAt tells
// clients that find it incomplete in the meantime to wait for it, and not to report a loss.
//
// A concurrent raise also leaves the store incomplete for a moment, so KeepComplete first waits for that
// to pass, for at most patience.
//
// If the store has left the set since the raise, moved returns it as a member of its next set.
// Otherwise, it returns nil.
func (s *Set) KeepComplete(ctx context.Context, i int, c clock.Clock, quarantine, patience time.Duration, raise func(), moved func() Store) {
	store, start := s.Stores[i], c.Now()
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if store == nil || !awaitComplete(waiting, ctx, store, quarantine/2) {
		raise()
		return
	}
	_, _ = updateRecord(ctx, store, func(r *record) error {
		r.RaisedAt = time.Now()
		return nil
	})
	raise()
	lostNothing := func(e Epoch) bool { return !e.Quarantined && c.Now().Sub(start) < quarantine/2 }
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

// awaitComplete reports whether a store is complete. While its latest raise is more recent than the given age,
// it waits for that until ctx is done. The requests use calls, because canceling one could close the connection.
func awaitComplete(ctx, calls context.Context, store Store, recent time.Duration) bool {
	for pause := time.Millisecond; ctx.Err() == nil; pause = min(2*pause, maxRaisePause) {
		a, err := read(calls, store, RecordKey)
		if err != nil || a.Complete || time.Since(decodeRecord(a.Value).RaisedAt) >= recent {
			return err == nil && a.Complete
		}
		delay.Sleep(ctx, pause)
	}
	return false
}
