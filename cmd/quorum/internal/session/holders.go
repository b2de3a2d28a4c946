package session

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// HolderVotes returns the votes of the owners that hold a lock or may hold it. It omits those that
// the verdict rules out, such as the vote that a store has kept after it missed a release.
func HolderVotes(status *quorum.Status) (votes []quorum.Holder) {
	if status.Verdict == quorum.VerdictFree {
		return nil
	}
	for _, store := range status.Stores {
		votes = append(votes, store.State.Holders...)
	}
	hasWriter := slices.ContainsFunc(votes, func(h quorum.Holder) bool { return h.Owner == status.Owner && h.Mode == quorum.ModeExclusive })
	if hasWriter {
		return slices.DeleteFunc(votes, func(h quorum.Holder) bool { return h.Owner != status.Owner })
	}
	return votes
}

// blockingVote returns a vote of the owner that has the most, because a leftover vote is in a
// minority. It prefers the given label in a tie, and requires it unless the lock is known to be held.
func blockingVote(status *quorum.Status, label string) (vote quorum.Holder, found bool) {
	count, most := map[string]int{}, 0
	for _, h := range HolderVotes(status) {
		if h.Label != label && status.Verdict != quorum.VerdictHeld {
			continue
		}
		count[h.Owner]++
		winsTie := count[h.Owner] == most && h.Label == label
		if count[h.Owner] > most || winsTie {
			vote, most = h, count[h.Owner]
		}
	}
	return vote, most > 0
}

// ExplainUnknownHolder returns the reason why the stores have not shown who holds key.
func (s *Session) ExplainUnknownHolder(ctx context.Context, key string) error {
	if _, err := s.Lookup(ctx, key); err != nil {
		return err
	}
	return fmt.Errorf("cannot tell who holds %q: %w", key, quorum.ErrNoQuorum)
}

// HeldBy lists the holders of a lock.
func HeldBy(status *quorum.Status) string {
	var all []string
	for _, store := range status.Stores {
		for _, h := range store.State.Holders {
			if label := holderName(h.Label, h.Owner); !slices.Contains(all, label) {
				all = append(all, label)
			}
		}
	}
	switch {
	case len(all) > 0:
		return strings.Join(all, ", ")
	case status.Verdict == quorum.VerdictFree:
		return "nobody"
	}
	return "an unknown client"
}

// holderName returns a holder's label, or its owner digest if it has none.
func holderName(label, owner string) string { return cmp.Or(view.Label(label), "owner "+owner) }

// SlotLockKey returns the key of the lock that is a slot of the semaphore key.
func SlotLockKey(key string, number int) string { return key + "#" + strconv.Itoa(number) }
