package kubestore

import (
	"cmp"
	"errors"
	"slices"

	"github.com/quorumlock/quorum"
)

// A client may expire a vote only after it has observed the vote for a whole TTL; see observation.go. A job that
// tries once and exits would therefore never get the lock of a holder that crashed last week. If the vote's own
// timestamp says that it should have ended, the store marks the rejection as overdue, and the caller waits for that
// TTL instead of giving up.

// markOverdue sets [quorum.RefusedError.Overdue] in the error of an acquisition. It compares the wall clocks of
// two clients, so nothing may expire because of its result.
func (c *call) markOverdue(err error) {
	var refused *quorum.RefusedError
	if c.decidedOn == nil || !errors.As(err, &refused) || refused.Left <= 0 {
		return
	}
	now, snap := c.wall().UnixMicro(), c.decidedOn
	switch refused.Outcome {
	case quorum.OutcomeQuarantined:
		refused.Overdue = snap.record.Quarantine != "" && !snap.rolledBack && snap.record.End < now
	case quorum.OutcomeContended:
		refused.Overdue = !slices.ContainsFunc(snap.votes, func(v voteValue) bool {
			onTime := now <= cmp.Or(v.Renewed, v.Since)+v.TTL
			return onTime && v.Owner != c.Request.Owner.Hex()
		})
	}
}
