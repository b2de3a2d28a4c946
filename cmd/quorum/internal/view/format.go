// Package view describes stores and locks for display: the holders, the voting stores, and why
// other stores cannot vote. A [Watcher] keeps this information up to date.
//
// The text returned by exported functions is part of the output of quorum status and quorum list.
// Scripts may parse that output, so the wording must not change.
package view

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/quorumlock/quorum"
)

// Votes reports whether a store can vote now or will at the next acquisition.
func Votes(s quorum.StoreStatus) bool { return s.Err == nil && s.State.QuarantineLeft == 0 }

// WhyNoVote explains why a store cannot vote, or that its quarantine has elapsed. It returns ""
// for a healthy store.
func WhyNoVote(s quorum.StoreStatus) string {
	switch {
	case errors.Is(s.Err, quorum.ErrMismatch):
		return "serves another set"
	case quorum.OutcomeOf(s.Err) == quorum.OutcomeTwin:
		return "no vote of its own"
	case s.Err != nil:
		return "no answer"
	case s.State.QuarantineLeft > 0:
		return quarantineText(s.State.QuarantineLeft) + ": may have lost locks, and does not vote"
	case s.State.Quarantine:
		return "votes from the next lock on"
	}
	return ""
}

// CanLock reports whether plain locks can be acquired.
func CanLock(status *quorum.Status) bool { return status.Spare >= 0 || status.LocksOnly }

// LacksVotes reports whether the key is held, and a store that can vote has no vote for a holder.
func LacksVotes(status *quorum.Status) bool {
	votes, voting := map[string]int{}, CountVoting(status)
	for _, store := range status.Stores {
		for _, h := range store.State.Holders {
			if Votes(store) {
				votes[h.Owner]++
			}
		}
	}
	for _, n := range votes {
		if n < voting {
			return status.Verdict == quorum.VerdictHeld
		}
	}
	return false
}

// ValuesText explains why a voting store cannot serve values. It is empty if the store can.
func ValuesText(s quorum.StoreStatus) string {
	if s.ValuesErr == nil {
		return ""
	}
	return "does not count for values and --once jobs: " + Printable(RootCause("", s.ValuesErr))
}

// LossText describes a recent loss of values. It is empty if none was detected.
func LossText(status *quorum.Status) string {
	if status.ValuesLostAt.IsZero() {
		return ""
	}
	return "values were restored from too few stores at " + status.ValuesLostAt.UTC().Format(time.RFC3339) +
		": some may be missing or stale, and --once jobs completed before then may run again"
}

// CountVoting returns the number of stores that can vote.
func CountVoting(status *quorum.Status) (n int) {
	for _, store := range status.Stores {
		if Votes(store) {
			n++
		}
	}
	return n
}

// availabilityText states whether a quorum is available.
func availabilityText(status *quorum.Status) string {
	state := "available"
	if !CanLock(status) {
		state = "unavailable"
	}
	return fmt.Sprintf("quorum %s: %d of %d stores can vote", state, CountVoting(status), len(status.Stores))
}

// SpareText states whether another server can be restarted safely. It is empty for a healthy
// single store.
func SpareText(status *quorum.Status) string {
	switch {
	case status.LocksOnly:
		return "values and --once jobs are unavailable: too few stores have all their values\n"
	case len(status.Stores) == 1:
		return ""
	case status.Spare < 0:
		return "no locks are given: too few stores vote\n"
	case status.Spare == 0 && slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool { return s.ValuesErr != nil }):
		return "no other store may fail or be restarted now: that would stop --once jobs and could lose values\n"
	case status.Spare == 0 && LacksVotes(status):
		return fmt.Sprintf("no other store may fail or be restarted now: the holder of %q could lose the lock\n", status.Key)
	case status.Spare == 0:
		return "no other store may fail or be restarted now: that would stop all locking\n"
	case status.Spare == 1:
		return "1 more store may fail or be restarted\n"
	}
	return fmt.Sprintf("%d more stores may fail or be restarted\n", status.Spare)
}

// quarantineText describes the remaining quarantine.
func quarantineText(left time.Duration) string {
	if left <= 0 {
		return "in quarantine until enough other stores answer"
	}
	return "in quarantine for " + Time((left + time.Second - 1).Truncate(time.Second)) + " more"
}

// Time formats a rounded duration without zero units.
func Time(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		d = d.Round(time.Second)
	case d >= time.Second:
		d = d.Round(100 * time.Millisecond)
	case d >= time.Millisecond:
		d = d.Round(time.Millisecond)
	}
	return Exact(d)
}

// Exact formats a duration without zero units.
func Exact(d time.Duration) string {
	text := d.String()
	for _, zero := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, zero) {
			text = text[:len(text)-2]
		}
	}
	return text
}

// Printable replaces invisible characters such as control codes and bidirectional overrides. Keys
// and labels are untrusted, and could otherwise control the terminal or spoof other text.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.C, unicode.Zl, unicode.Zp) {
			return '?'
		}
		return r
	}, s)
}
