package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
)

// Wording provides the parts of quorum status and quorum list that scripts may parse. See [Terminal]
// and [Piped].
type Wording interface {
	// Availability states whether a quorum is available.
	Availability(*quorum.Status) string
	// State names the state of a store, without its cause.
	State(quorum.StoreStatus) string
	// WhyAllQuarantined names the possible causes if every store is quarantined.
	WhyAllQuarantined() string
	// Spare states how many more stores may fail. It is empty for a healthy single store.
	Spare(*quorum.Status) string
	// SpareUnknown replaces Spare if the held locks could not be checked.
	SpareUnknown() string
	// Held states how many locks are held, or why that is unknown. canLock is whether a quorum is available.
	Held(list *Scan, canLock bool) string
	// NoLocks replaces an empty table of locks.
	NoLocks(*quorum.Listing) string
	// KeyColumn is the title of the column of keys.
	KeyColumn() string
	// Unknown marks the votes for a key whose state is unknown.
	Unknown() string
	// LastTick names the most recently completed tick of a job.
	LastTick(tick string) string
}

// UsedSet adapts a wording to a set that has proved that it is not new.
type UsedSet struct{ Wording }

// WhyAllQuarantined implements [Wording].
func (UsedSet) WhyAllQuarantined() string { return "restarted or lost its data" }

// Terminal is the wording for people.
type Terminal struct{}

// Availability implements [Wording].
func (Terminal) Availability(status *quorum.Status) string {
	state := "available"
	if !CanLock(status) {
		state = "unavailable"
	}
	return fmt.Sprintf("quorum %s: %d of %d stores can vote", state, CountVoting(status), len(status.Stores))
}

var failureStates = map[failure.Kind]string{
	failure.Unreachable:    "unreachable",
	failure.Timeout:        "timed out",
	failure.TLS:            "TLS failure",
	failure.Authentication: "authentication failed",
	failure.Permission:     "permission denied",
	failure.RejectsWrites:  "rejects writes",
	failure.Mismatch:       "configuration mismatch",
	failure.Duplicate:      "duplicate server",
	failure.Unsupported:    "unsupported server",
	failure.Quarantined:    "quarantined",
	failure.Other:          "failed",
}

// State implements [Wording].
func (Terminal) State(s quorum.StoreStatus) string {
	switch {
	case s.Err != nil:
		return failureStates[failure.Of(s.Err)]
	case s.State.QuarantineLeft > 0:
		return quarantineText(s.State.QuarantineLeft)
	case s.State.Quarantine:
		return "available from the next acquisition"
	}
	return "available"
}

// WhyAllQuarantined implements [Wording].
func (Terminal) WhyAllQuarantined() string { return "uninitialized, restarted or lost its data" }

const valuesUnavailable = "values and --once jobs are unavailable: too few stores have all their values"

// Spare implements [Wording].
func (Terminal) Spare(status *quorum.Status) string {
	return spareWords{
		unavailable: "quorum unavailable: too few voting stores",
		none:        "no redundancy",
		one:         "tolerates 1 more store failure",
		several:     "tolerates %d more store failures",
	}.describe(status)
}

// spareWords are the phrases of [Wording.Spare] for each number of spare stores. several is a format.
type spareWords struct{ unavailable, none, one, several string }

func (w spareWords) describe(status *quorum.Status) string {
	switch {
	case status.LocksOnly:
		return valuesUnavailable
	case len(status.Stores) == 1:
		return ""
	case status.Spare < 0:
		return w.unavailable
	case status.Spare == 0:
		return w.none + ": " + nextFailure(status)
	case status.Spare == 1:
		return w.one
	}
	return fmt.Sprintf(w.several, status.Spare)
}

// nextFailure describes the effect of another failure on a set without a spare store.
func nextFailure(status *quorum.Status) string {
	switch {
	case slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool { return s.ValuesErr != nil }):
		return "one more failure stops --once jobs and could lose values"
	case LacksVotes(status):
		return fmt.Sprintf("after one more failure, the holder of %q could lose the lock", status.Key)
	}
	return "one more failure stops locking"
}

// SpareUnknown implements [Wording].
func (Terminal) SpareUnknown() string { return "redundancy unknown: " + locksUnchecked }

const locksUnchecked = "the held locks could not be checked"

// Held implements [Wording].
func (t Terminal) Held(list *Scan, canLock bool) string {
	switch {
	case CountHeld(list.Listing) > 0:
		return heldCount(list.Listing) + "; run quorum list for details"
	case list.Complete:
		return t.NoLocks(list.Listing)
	}
	return "cannot list locks: " + list.gapOrOutage(canLock)
}

// heldCount describes a positive number of held locks.
func heldCount(list *quorum.Listing) string {
	text := "1 lock is held"
	if held := CountHeld(list); held != 1 {
		text = fmt.Sprintf("%d locks are held", held)
	}
	if !list.Complete {
		return "at least " + text
	}
	return text
}

// NoLocks implements [Wording].
func (Terminal) NoLocks(list *quorum.Listing) string {
	if list.Complete {
		return "no locks are held"
	}
	return "no locks found; the list may be incomplete"
}

// KeyColumn implements [Wording].
func (Terminal) KeyColumn() string { return "KEY" }

// Unknown implements [Wording].
func (Terminal) Unknown() string { return "state unknown" }

// LastTick implements [Wording].
func (Terminal) LastTick(tick string) string { return "last completed tick: " + tick }

// DescribeStore returns the state of a store of status, followed by its cause and remedy unless the
// store votes.
func DescribeStore(w Wording, status *quorum.Status, s quorum.StoreStatus) string {
	state := w.State(s)
	switch why := Diagnose(w, status, s); {
	case why == "":
		return state
	case strings.HasPrefix(why, state): // as in "timed out after 1s"
		return why
	default:
		return state + ": " + why
	}
}
