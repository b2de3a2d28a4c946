package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
)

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
// If the store has left the set since the raise, moved returns it as a member of its next set.
// Otherwise, it returns nil.
func (s *Set) KeepComplete(ctx context.Context, i int, c clock.Clock, quarantine time.Duration, raise func(), moved func() Store) {
	store, start := s.Stores[i], c.Now()
	complete := false
	if store != nil {
		h, err := Probe(ctx, store)
		complete = err == nil && h.Complete
	}
	if !complete {
		raise()
		return
	}
	_, _ = updateRecord(ctx, store, func(r *record) error {
		r.RaisedAt = time.Now()
		return nil
	})
	raise()
	mark := func(store Store) error {
		e, err := store.Epoch(ctx)
		if err == nil && !e.Quarantined && c.Now().Sub(start) < quarantine/2 {
			err = store.MarkComplete(ctx, e.Base)
		}
		return err
	}
	if mark(store) != nil {
		store = moved()
		if store != nil {
			_ = mark(store)
		}
	}
}
