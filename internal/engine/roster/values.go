package roster

import (
	"cmp"
	"context"
	"errors"
)

// This file decides whether a store may supply and receive lock values. That needs more evidence than a grant: a
// single write changes another deployment's data, whereas a grant has no effect without a quorum. For example,
// if the pages of b and c time out, the grants of a count on its own page alone. Its values need a witnessed verdict, one
// that is based on its own page and those of a quorum, so a second round reads the pages again with a longer timeout.

var errNoWitnesses = errors.New("too few stores have responded to confirm this server's identity")

// AcceptsValues reports whether [Round.VerifyValues] is already known to return nil. A nil round (no two stores can
// vouch for each other) and a nil store (it takes no part in the roster) have no pages to compare, so both are accepted.
func (r *Round) AcceptsValues(leaf int) bool {
	return r == nil || r.Accepts(leaf) && (r.stores[leaf] == nil || r.leaves[leaf].witnessed.Load())
}

// VerifyValues is like [Round.Verify], but also requires a witnessed verdict, from a second round if necessary.
func (r *Round) VerifyValues(ctx context.Context, leaf int) error {
	if err := r.Verify(ctx, leaf); err != nil || r.AcceptsValues(leaf) {
		return err
	}
	if r.overturned.Load() { // r has rejected a store that it had accepted, so none of its verdicts count
		return ErrUnverified
	}
	second := r.second.Load()
	if second == nil { // concurrent callers may each start one, which only repeats work; the last is kept
		second = newRound(r.Roster, r.began) // it is reachable only through r, so it expires with r
		second.patient = true
		r.second.Store(second.start())
	}
	err := second.Verify(ctx, leaf)
	if second.AcceptsValues(leaf) || ctx.Err() != nil {
		return err
	}
	r.second.CompareAndSwap(second, nil) // cleared, so that the next call tries again and succeeds as soon as the stores respond
	return cmp.Or(err, errNoWitnesses)
}
