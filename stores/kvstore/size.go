package kvstore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// This file keeps a lock within [MaxItemSize]. All holders and waiters of a key are in one item, and if readers filled
// it to the last byte, a write that a holder needs could be too large. New owners are therefore rejected while there is
// still room.

// ErrFull means that a store rejected an acquisition because the key already has 1,000 holders and
// waiters. It describes a single store, as in [quorum.Vote].
var ErrFull = errors.New("the key has too many holders and waiters")

// The limits count owners instead of bytes, so that an admitted owner always has room for its
// longest encoding: 310 bytes as a vote, and less as a waiter. An entry in Forced has at most 27 bytes without
// its label, a tombstone at most 31, and the rest of a lock less than 600. The sum is below MaxItemSize.
const (
	maxOwners      = 1000
	reserveOwners  = 50 // for repairs and Force, which waiters must not block
	forcedPerOwner = 10 // entries in Forced that take the room of one owner
	maxTombstones  = 2000
)

func owners(s *model.KeyState) int { return len(s.Votes) + len(s.Queue) }

// load returns the room that a key uses, in owners.
func load(s *model.KeyState) int { return owners(s) + len(s.Forced)/forcedPerOwner }

// admit returns an error if a request of the given kind adds an owner to a full key.
func admit(kind quorum.Kind, before, after *model.KeyState) error {
	limit := maxOwners
	if kind != quorum.KindNew {
		limit += reserveOwners
	}
	if n := load(after); n > limit && n > load(before) {
		return fmt.Errorf("%w (the limit is %d); spread the load over more keys", ErrFull, maxOwners)
	}
	return nil
}

// fit encodes a lock within MaxItemSize. If necessary, it first removes state on which no guarantee
// depends. Without the label in Forced, a displaced holder does not learn who has taken the lock. It needs
// the entry itself, or it could add its vote again. Without its tombstone, a delayed request can leave a
// vote that blocks the key until it expires.
func (l *lock) fit() []byte {
	if data := encode(l); len(data) <= MaxItemSize {
		return data
	}
	s := &l.state
	for i := range s.Forced {
		s.Forced[i].Label = ""
	}
	if len(s.Tombs) > maxTombstones {
		slices.SortFunc(s.Tombs, func(a, b model.Tombstone) int { return cmp.Compare(b.Until, a.Until) })
		s.Tombs = s.Tombs[:maxTombstones]
		slices.SortFunc(s.Tombs, func(a, b model.Tombstone) int { return a.ID.Compare(b.ID) })
	}
	return encode(l)
}
