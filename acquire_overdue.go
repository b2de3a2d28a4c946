package quorum

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file prolongs an acquisition on stores whose votes and quarantines end only for a client that has
// observed them long enough; see [Limits.Observe]. Otherwise, processes that give up sooner would each restart
// the countdown, and none of them would ever get the lock. The repetitions are ordinary attempts, so a wrong
// [RefusedError.Overdue] can only cost time.

// overduePauseMax bounds the delay in noticing that a holder is alive after all.
const overduePauseMax = time.Second

// countdowns maps the names of stores to the time for which their overdue rejections will last.
type countdowns map[string]time.Duration

// overdueCountdowns returns the countdowns that are all that keeps a failed lease from the lock, if any.
func (l *Lease) overdueCountdowns(n core.Notice, f *failure) countdowns {
	if l.backend().set.Limits().Observe == 0 {
		return nil
	}
	s := l.settings
	gaveUp := n.End == core.EndDecided || n.End == core.EndWaitLimit
	callKeepsObserving := s.wait >= 0 && s.call != nil && s.call.settings.wait < 0 && !s.failOnOutage
	if !gaveUp || callKeepsObserving || s.resumes || (f.reason != reasonHeld && f.reason != reasonNoQuorum) {
		return nil
	}
	if found := (countdowns{}); l.backend().set.collectCountdowns(l.withLatestRejections(f.report.Votes), found) {
		return found
	}
	return nil
}

// withLatestRejections returns votes with the previous rejection of each store whose response is pending,
// because a wait can end during a poll.
func (l *Lease) withLatestRejections(votes []Vote) []Vote {
	votes = slices.Clone(votes)
	for i, v := range votes {
		if refused, ok := errors.AsType[*RefusedError](l.d.Last(i).Err); ok && errors.Is(v.Err, fanout.ErrPending) {
			votes[i] = Vote{Store: v.Store, Outcome: refused.Outcome, Err: refused, Votes: refused.Votes}
		}
	}
	return votes
}

// collectCountdowns adds the overdue rejections among votes to found. It reports whether a quorum is possible
// after them, and no store has reported a holder that is on time.
func (c *CombinedStore) collectCountdowns(votes []Vote, found countdowns) bool {
	var usable core.Mask
	for i, v := range votes {
		var refused *RefusedError
		inner, nested := As[*CombinedStore](c.members[i])
		switch {
		case v.Err == nil || errors.Is(v.Err, fanout.ErrAbandoned):
			usable = usable.With(i)
		case nested && len(v.Votes) == len(inner.members) && inner.collectCountdowns(v.Votes, found):
			usable = usable.With(i)
		case !nested && errors.As(v.Err, &refused) && refused.Overdue:
			usable, found[v.Store] = usable.With(i), refused.Left
		case v.Outcome == OutcomeContended:
			return false
		}
	}
	return c.shape.Rule.Met(usable)
}

// awaitOverdue pauses after an attempt that only overdue votes or quarantines have rejected. It reports whether
// to try again.
func (a *acquisition) awaitOverdue() bool {
	r, latest := &a.repetitions, a.pending.overdue
	for store, left := range latest {
		if before, known := r.overdue[store]; known && left >= before {
			return false // the vote was renewed, so the holder is alive and its clock is behind
		}
	}
	shortest := slices.Min(slices.Collect(maps.Values(latest)))
	if deadline, limited := a.ctx.Deadline(); limited && time.Until(deadline) < shortest {
		return false // the countdown continues in the Locker's next call
	}
	if r.overdue == nil {
		r.overdue = countdowns{}
	}
	maps.Copy(r.overdue, latest)
	a.pending.mayRepeat = true // a quarantine that has elapsed must still be ended
	r.overduePause = max(min(2*r.overduePause, 2*shortest, overduePauseMax), repeatPauseMin)
	return a.pauseUpTo(r.overduePause)
}
