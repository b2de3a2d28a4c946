package roster

import (
	"cmp"
	"context"
	"errors"
)

// This file decides whether a store may supply and receive lock values. That needs more evidence than a grant: a
// single write changes another deployment's data, whereas a grant has no effect without a quorum.

var errNoWitnesses = errors.New("too few stores have responded to confirm this server's identity")

// AcceptsValues reports whether [Round.VerifyValues] is already known to return nil.
func (r *Round) AcceptsValues(leaf int) bool {
	return r == nil || r.Accepts(leaf) && (r.stores[leaf] == nil || r.leaves[leaf].witnessed.Load())
}

// VerifyValues is like [Round.Verify], but also requires the leaf's own page and those of a quorum. If the
// verdict lacks them, a second round must confirm it. That round waits longer for pages, and is replaced
// if it lacks them too, so values are available as soon as the stores are.
func (r *Round) VerifyValues(ctx context.Context, leaf int) error {
	if err := r.Verify(ctx, leaf); err != nil || r.AcceptsValues(leaf) {
		return err
	}
	if r.overturned.Load() {
		return ErrUnverified
	}
	second := r.second.Load()
	if second == nil {
		second = newRound(r.Roster, r.began)
		second.patient = true
		r.second.Store(second.start())
	}
	err := second.Verify(ctx, leaf)
	if second.AcceptsValues(leaf) || ctx.Err() != nil {
		return err
	}
	r.second.CompareAndSwap(second, nil)
	return cmp.Or(err, errNoWitnesses)
}
