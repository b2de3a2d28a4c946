package semaphore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/topology"
)

// Count is a client's number of slots, in the form that labels its count lock.
type Count string

const countPrefix = "slots="

// NewCount returns the Count of a semaphore with n slots.
func NewCount(n int) Count { return Count(fmt.Sprint(countPrefix, n)) }

// Agrees reports whether the count lock with the given label has the same number of slots.
func (c Count) Agrees(label string) bool {
	text, _, _ := strings.Cut(label, " ")
	return text == string(c)
}

// Mismatch describes the conflict if the oldest holder of the count lock has another count, and otherwise
// returns "". The stores' clocks thus decide which of two clients gives way, but safety does not depend on them.
func (c Count) Mismatch(holders []Vote) string {
	if len(holders) == 0 {
		return ""
	}
	holder := slices.MinFunc(holders, olderFirst).Label
	if c.Agrees(holder) {
		return ""
	}
	other := "a different number"
	text, process, _ := strings.Cut(holder, " ")
	if number, ok := strings.CutPrefix(text, countPrefix); ok {
		other = number
		holder = strings.Trim(process, "()")
	}
	return fmt.Sprintf("slot count mismatch: this client uses %s, but %s uses %s; all clients of a key must use the same count",
		strings.TrimPrefix(string(c), countPrefix), holder, other)
}

// Others returns the owners that have another count.
func (c Count) Others(o Owners) []Vote {
	return slices.DeleteFunc(o.all(), func(v Vote) bool { return c.Agrees(v.Label) })
}

// Conclusive reports whether o, the owners in v and earlier, make a further inspection unnecessary.
//
// An inspection is not a snapshot. A holder can add a vote to a store that has been read, while its
// vote expires in a store that has not, so one quorum without its votes proves nothing. Between two
// inspections, however, the holder has a vote in some store of every quorum. If that store reports
// the vote in neither inspection, the vote's whole TTL has passed during them. One inspection of
// all stores gives the same assurance, because the quorums of consecutive renewals share a store.
func (c Count) Conclusive(o Owners, v, earlier *View) bool {
	complete := !slices.ContainsFunc(v.Stores, func(s Store) bool { return !s.Responded })
	unanimous := complete && len(c.Others(o)) == 0
	mustGiveWay := c.Mismatch(o.Holders) != "" // further owners would not change that
	quorumReadTwice := v.Set.IsQuorum(func(i int) bool { return v.Responded(i) && earlier.Responded(i) })
	return unanimous || mustGiveWay || quorumReadTwice
}

// Vote is an owner's vote for the count lock in one store.
type Vote struct {
	Owner string
	Label string
	Since time.Time // on the store's clock
	Left  time.Duration
}

func olderFirst(a, b Vote) int {
	return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Label, b.Label), cmp.Compare(a.Owner, b.Owner))
}

// Owners lists the owners that have votes for the count lock.
type Owners struct {
	// Holders has one vote of each owner that appears to hold the lock: the vote that completed its
	// quorum, or else its latest.
	Holders []Vote
	// Doubtful has one vote of each owner that appears not to hold the lock, but may.
	Doubtful []Vote
}

func (o Owners) all() []Vote { return slices.Concat(o.Holders, o.Doubtful) }

// Lacks reports whether the owner of an earlier vote has withdrawn.
func (o Owners) Lacks(earlier Vote) bool {
	return !slices.ContainsFunc(o.all(), func(v Vote) bool { return v.Owner == earlier.Owner })
}

// OlderThan returns how many holders took the count lock before owner. Only fairness depends on it.
func (o Owners) OlderThan(owner string) int {
	holders := slices.SortedFunc(slices.Values(o.Holders), olderFirst)
	if i := slices.IndexFunc(holders, func(h Vote) bool { return h.Owner == owner }); i >= 0 {
		return i
	}
	return len(holders)
}

// View is one inspection of the count lock. In a nil View, no store has responded.
type View struct {
	Set    *topology.Set
	Stores []Store // by leaf
	Began  clock.Instant
}

// Store is what one store has reported about the count lock.
type Store struct {
	Responded bool // and is not in quarantine
	Votes     []Vote
}

// Responded reports whether store i responded and is not in quarantine.
func (v *View) Responded(i int) bool { return v != nil && v.Stores[i].Responded }

// lacks reports whether store i responded without a vote for owner.
func (v *View) lacks(i int, owner string) bool {
	return v.Responded(i) && !slices.ContainsFunc(v.Stores[i].Votes, func(h Vote) bool { return h.Owner == owner })
}

// votes returns the votes of each owner by store. The zero Vote is no vote.
func (v *View) votes() map[string][]Vote {
	if v == nil {
		return nil
	}
	owners := map[string][]Vote{}
	for i, store := range v.Stores {
		for _, h := range store.Votes {
			if owners[h.Owner] == nil {
				owners[h.Owner] = make([]Vote, len(v.Stores))
			}
			owners[h.Owner][i] = h
		}
	}
	return owners
}

// Owners classifies the owners in v and in the preceding inspection. It omits an owner only if a
// quorum lacks its votes in both, and its TTL is too long for a vote to have come and gone.
func (v *View) Owners(earlier *View, now func() clock.Instant) (o Owners) {
	owners := v.votes()
	for owner, votes := range earlier.votes() {
		if owners[owner] == nil {
			owners[owner] = votes
		}
	}
	for owner, votes := range owners {
		var decisive Vote // the vote that completed the owner's quorum, or else its latest
		for _, vote := range slices.SortedFunc(slices.Values(votes), olderFirst) {
			if vote.Owner != owner {
				continue
			}
			decisive = vote
			if v.Set.IsQuorum(func(i int) bool { return votes[i].Owner == owner && !votes[i].Since.After(vote.Since) }) {
				break
			}
		}
		absentNow := func(i int) bool { return v.lacks(i, owner) }
		absentTwice := func(i int) bool { return v.lacks(i, owner) && earlier.lacks(i, owner) }
		switch {
		case !v.Set.IsQuorum(absentNow):
			o.Holders = append(o.Holders, decisive)
		case !v.Set.IsQuorum(absentTwice): // always true if earlier is nil
			o.Doubtful = append(o.Doubtful, decisive)
		case decisive.Left <= 2*now().Sub(earlier.Began):
			// The TTL is known only to be at least Left, so a vote may have come and gone unseen.
			o.Doubtful = append(o.Doubtful, decisive)
		}
	}
	return o
}
