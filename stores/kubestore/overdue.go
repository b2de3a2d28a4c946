package kubestore

import (
	"cmp"
	"errors"
	"slices"

	"github.com/quorumlock/quorum"
)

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
