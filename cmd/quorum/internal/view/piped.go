package view

import (
	"fmt"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
)

// Piped is the wording for output that is not a terminal. Releases up to e4968a2b promised scripts
// that it is stable, so it must not change, and a new state must map to one of its state words.
// Only the explanation after a state may be reworded.
type Piped struct{}

// Availability implements [Wording].
func (Piped) Availability(status *quorum.Status) string {
	verdict := "locks are given"
	if !CanLock(status) {
		verdict = "no locks are given"
	}
	return fmt.Sprintf("%s: %d of %d stores can vote", verdict, CountVoting(status), len(status.Stores))
}

// State implements [Wording].
func (Piped) State(s quorum.StoreStatus) string {
	switch kind := failure.Of(s.Err); {
	case kind == failure.Mismatch:
		return "serves another set"
	case kind == failure.Duplicate:
		return "no vote of its own"
	case s.Err != nil:
		return "no answer"
	case s.State.QuarantineLeft > 0:
		return "in quarantine for " + wholeSeconds(s.State.QuarantineLeft) + " more"
	case s.State.Quarantine:
		return "votes from the next lock on"
	}
	return "votes"
}

// WhyAllQuarantined implements [Wording].
func (Piped) WhyAllQuarantined() string { return "uninitialized, or lost its data" }

// Spare implements [Wording].
func (Piped) Spare(status *quorum.Status) string {
	return spareWords{
		unavailable: "no locks are given: too few stores vote",
		none:        noSpare,
		one:         "1 more store may fail or be restarted",
		several:     "%d more stores may fail or be restarted",
	}.describe(status)
}

// SpareUnknown implements [Wording].
func (Piped) SpareUnknown() string { return noSpare + ": " + locksUnchecked }

const noSpare = "no other store may fail or be restarted now"

// Held implements [Wording].
func (p Piped) Held(list *Scan, canLock bool) string {
	switch {
	case CountHeld(list.Listing) > 0:
		return heldCount(list.Listing) + ": see quorum list"
	case list.Complete:
		return p.NoLocks(list.Listing)
	}
	return "not known which locks are held: " + list.gapOrOutage(canLock)
}

// NoLocks implements [Wording].
func (Piped) NoLocks(list *quorum.Listing) string {
	if list.Complete {
		return "no lock is held"
	}
	return "no lock was found, and some may be missing"
}

// KeyColumn implements [Wording].
func (Piped) KeyColumn() string { return "NAME" }

// Unknown implements [Wording].
func (Piped) Unknown() string { return "not known whether locked" }

// LastTick implements [Wording].
func (Piped) LastTick(tick string) string { return "last done for " + tick + ", see quorum run --once" }
