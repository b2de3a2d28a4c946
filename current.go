package quorum

import (
	"context"
	"errors"
	"slices"

	"github.com/quorumlock/quorum/internal/core"
)

// onCurrentSet runs op on the Locker's current set of stores. Every operation that needs a quorum
// goes through it, so that none has to know about membership changes.
//
// If op fails with [ErrNoQuorum] or [ErrMismatch] while the Locker follows a change, the stores may
// have reached a stage that the Locker has not noticed. onCurrentSet then reads the stage, and
// repeats op if the Locker has moved. op must therefore be safe to repeat after those errors.
func (l *Locker) onCurrentSet(ctx context.Context, op func(*backend) error) error {
	if l.backend() == nil {
		return op(nil)
	}
	for repeated := false; ; {
		moves := l.moves.Load()
		err := op(l.backend())
		c, rejected := l.change.Load(), errors.Is(err, ErrMismatch)
		if c == nil || !rejected && !errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrLost) {
			return err
		}
		following := c.Active()
		var found core.Location
		if following && l.moves.Load() == moves && ctx.Err() == nil {
			found = c.Refresh(ctx)
		}
		switch moved := l.moves.Load() != moves; {
		case !moved && l.isClosed() && (rejected || hasRejection(err)):
			return withReasons(err, func(e *OpError) { e.reasons = []error{ErrClosed} })
		case !moved && !following:
			return err
		case ctx.Err() != nil:
			return withEndCause(withReasons(err, dropRejection), ctx.Err())
		case moved:
			continue
		case found.Status == core.StatusServed && !repeated && (rejected || hasRejection(err)):
			repeated = true // the stores may have returned to this set since they rejected op
		case !rejected || found.Status == core.StatusMismatch:
			return err
		default:
			return withReasons(err, func(e *OpError) {
				if len(e.Votes) > 0 && (e.Op != "check" || granted(e.Votes) < e.Need) { // Check also reports a single store
					e.reasons = []error{ErrNoQuorum, errStageUnknown}
				}
			})
		}
	}
}

// errStageUnknown explains a rejection that is an outage and not a configuration error.
var errStageUnknown = errors.New("too few stores agree on the stage of the membership change; check the connections to the old and the new stores")

// hasRejection reports whether any store rejected the set, even if err reports an outage.
func hasRejection(err error) bool {
	var e *OpError
	return errors.As(err, &e) && hasOutcome(e.Votes, OutcomeMismatch)
}

// dropRejection removes the reasons that come from stores at another stage. Until the stage has been
// read, they show neither a configuration error nor an outage.
func dropRejection(e *OpError) {
	if errors.Is(e, ErrMismatch) || hasRejection(e) {
		e.reasons = slices.DeleteFunc(e.reasons, func(reason error) bool { return reason == ErrMismatch || reason == ErrNoQuorum })
	}
}

// rejectedBy returns [ErrMismatch] if any of the stores rejected the set. It lets onCurrentSet
// repeat an operation that reports the errors of the stores in its result.
func rejectedBy(stores []StoreStatus) error {
	if slices.ContainsFunc(stores, func(s StoreStatus) bool { return errors.Is(s.Err, ErrMismatch) }) {
		return ErrMismatch
	}
	return nil
}

// onCurrentSet is like [Locker.onCurrentSet] for an operation on the lease's own votes.
func (l *Lease) onCurrentSet(ctx context.Context, op func() error) error {
	return l.locker.onCurrentSet(ctx, func(*backend) error {
		if l.locker.change.Load() != nil {
			l.d.Wake() // follow the Locker's latest move first
		}
		return op()
	})
}
