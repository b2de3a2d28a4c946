package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorumlock/quorum"
)

// holderVotes returns the votes of the owners that hold a lock or may hold it. It omits those that
// the verdict rules out, such as the vote that a store has kept after it missed a release.
func holderVotes(status *quorum.Status) (votes []quorum.Holder) {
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

// blockingVote returns a holder's vote, preferably one with the given label. It returns another
// only if the lock is known to be held.
func blockingVote(status *quorum.Status, label string) (vote quorum.Holder, found bool) {
	held := status.Verdict == quorum.VerdictHeld
	for _, h := range holderVotes(status) {
		leftoverWriter := held && h.Mode == quorum.ModeExclusive && h.Owner != status.Owner
		switch {
		case leftoverWriter:
		case h.Label == label && !h.Since.IsZero():
			return h, true
		case held:
			vote, found = h, true
		}
	}
	return vote, found
}

// explainUnknownHolder returns the reason why the stores have not shown who holds key.
func (s *session) explainUnknownHolder(ctx context.Context, key string) error {
	if _, err := s.Lookup(ctx, key); err != nil {
		return err
	}
	return fmt.Errorf("cannot tell who holds %q: %w", key, quorum.ErrNoQuorum)
}
