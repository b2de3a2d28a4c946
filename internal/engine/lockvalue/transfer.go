package lockvalue

import (
	"context"
	"errors"
	"slices"
)

// This file preserves values through a membership change. For example, when the set A, B, C becomes B, C, D, a value
// that only A and B have would be missing from the new quorum C, D. [Set.Transfer] copies it before the new set is
// opened, which lets clients use it without the old one.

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

// transfer makes one attempt. listKeys, copyBatch and markComplete record each store's failure in the survey v, so check
// is repeated after them. In v, a store is voting if it responds and is not in quarantine, and pending if also incomplete.
func (s *Set) transfer(ctx context.Context, from, to Quorum, member func(int) bool) error {
	v := s.survey(ctx)
	if !from(func(i int) bool { return !errors.Is(v[i].err, ErrUnsupported) }) {
		return nil // no write can have succeeded
	}
	// Restore first, because no client may be running to do it, if the complete stores may lack a value of the old set,
	// or if a quorum that may have acknowledged writes, such as one of an opened new set, is known to be incomplete.
	mayBeComplete := func(i int) bool { return v.complete(i) || !v.responded(i) }
	if !s.covers(from, v.complete) || !s.covers(s.WriteQuorum(ctx), mayBeComplete) {
		neverStop := func() bool { return false }
		if err := s.restoreInTurn(ctx, neverStop, nil); err != nil { // only ctx interrupts the copy or the wait for its turn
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
	// The new set may have been opened by a faster operator and have acknowledged writes since. A pending target
	// must not be marked complete unless the copy has included those.
	if slices.ContainsFunc(targets, v.pending) && !s.covers(s.WriteQuorum(ctx), v.complete) {
		return s.explain(errors.New("the new set may be in use, and too few of its stores can provide their values"), v)
	}
	s.markComplete(ctx, v, targets)
	return check()
}
