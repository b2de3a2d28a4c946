package model

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/core"
)

func byVoter(v Vote, id core.ID) int    { return v.Owner.ID.Compare(id) }
func byTomb(t Tomb, id core.ID) int     { return t.ID.Compare(id) }
func byForced(f Forced, id core.ID) int { return f.ID.Compare(id) }

// vote returns the vote of any attempt of id, or nil.
func (n *Name) vote(id core.ID) *Vote {
	if i, ok := slices.BinarySearchFunc(n.Votes, id, byVoter); ok {
		return &n.Votes[i]
	}
	return nil
}

// put stores v in place of any vote of the same ID, and returns a pointer to it.
func (n *Name) put(v Vote) *Vote {
	i, ok := slices.BinarySearchFunc(n.Votes, v.Owner.ID, byVoter)
	if ok {
		n.Votes[i] = v
	} else {
		n.Votes = slices.Insert(n.Votes, i, v)
	}
	return &n.Votes[i]
}

// remove drops the vote of id, if there is one.
func (n *Name) remove(id core.ID) {
	if i, ok := slices.BinarySearchFunc(n.Votes, id, byVoter); ok {
		n.Votes = slices.Delete(n.Votes, i, i+1)
	}
}

// blocker returns the longest-lasting vote that prevents id from getting one in the given mode, or
// nil.
func (n *Name) blocker(id core.ID, mode core.Mode) *Vote {
	var found *Vote
	for i := range n.Votes {
		v := &n.Votes[i]
		if v.Owner.ID == id || mode == core.Shared && v.Mode == core.Shared {
			continue
		}
		if found == nil || v.Until > found.Until {
			found = v
		}
	}
	return found
}

// readers counts the shared votes.
func (n *Name) readers() int {
	if len(n.Votes) > 0 && n.Votes[0].Mode == core.Exclusive {
		return 0
	}
	return len(n.Votes)
}

// addTombstone rejects the owner's current and earlier attempts until the given time.
func (n *Name) addTombstone(o core.Owner, until Time) {
	i, ok := slices.BinarySearchFunc(n.Tombs, o.ID, byTomb)
	if !ok {
		n.Tombs = slices.Insert(n.Tombs, i, Tomb{ID: o.ID})
	}
	t := &n.Tombs[i]
	t.Attempt, t.Until = max(t.Attempt, o.Attempt), max(t.Until, until)
}

func (n *Name) hasTombstone(o core.Owner) bool {
	i, ok := slices.BinarySearchFunc(n.Tombs, o.ID, byTomb)
	return ok && o.Attempt <= n.Tombs[i].Attempt
}

// superseded reports whether a later attempt of the owner waits in the queue.
func (n *Name) superseded(o core.Owner) bool {
	i := n.queueIndex(o.ID)
	return i >= 0 && o.Attempt < n.Queue[i].Owner.Attempt
}

// removeOthers removes all votes except id's, and records their owners in Forced.
func (n *Name) removeOthers(id core.ID, label string, until Time) {
	for _, v := range n.Votes {
		if v.Owner.ID == id {
			continue
		}
		f := Forced{ID: v.Owner.ID, Label: label, Until: until}
		if i, ok := slices.BinarySearchFunc(n.Forced, f.ID, byForced); ok {
			n.Forced[i] = f
		} else {
			n.Forced = slices.Insert(n.Forced, i, f)
		}
		n.Last = core.PreviousUnknown
	}
	n.Votes = slices.DeleteFunc(n.Votes, func(v Vote) bool { return v.Owner.ID != id })
}

// forcedBy returns the label of the owner that took the key from id by force.
func (n *Name) forcedBy(id core.ID) (label string, ok bool) {
	i, ok := slices.BinarySearchFunc(n.Forced, id, byForced)
	if !ok {
		return "", false
	}
	return n.Forced[i].Label, true
}

// settle drops all expired state. maxTTL is 0 unless the client belongs to the store's set. If it
// is positive, settle also shortens expiries that are later than any request could have set, which
// happens when the clock goes back. The limit for queue entries does not depend on the set.
func (n *Name) settle(rec *Record, maxTTL time.Duration, now Time) {
	if maxTTL > 0 {
		n.capExpiries(now.Add(maxTTL), now.Add(maxTTL).Add(maxTTL))
	}
	for i := range n.Queue {
		e := &n.Queue[i]
		e.Until, e.Turn = min(e.Until, now.Add(core.KeepMax)), min(e.Turn, now.Add(e.Claim))
	}
	live := len(n.Votes)
	n.Votes = slices.DeleteFunc(n.Votes, func(v Vote) bool { return v.Until <= now })
	if len(n.Votes) < live {
		n.Last = core.PreviousExpired
	}
	n.Tombs = slices.DeleteFunc(n.Tombs, func(t Tomb) bool { return t.Until <= now })
	n.Forced = slices.DeleteFunc(n.Forced, func(f Forced) bool { return f.Until <= now })
	n.Queue = slices.DeleteFunc(n.Queue, func(e Entry) bool { return e.Until <= now })
	if n.Known && len(n.Votes) == 0 && len(n.Queue) == 0 && now >= n.Keep && n.Counter < rec.firstToken() {
		n.Known, n.Writer, n.Counter, n.Keep, n.Last = false, false, 0, 0, core.PreviousUnknown
	}
}

// capExpiries caps expiries at limit. Tombstones are capped at tombstoneLimit, because they last
// for MaxTTL plus a call timeout, which is at most another MaxTTL.
func (n *Name) capExpiries(limit, tombstoneLimit Time) {
	for i := range n.Votes {
		n.Votes[i].Until = min(n.Votes[i].Until, limit)
	}
	for i := range n.Tombs {
		n.Tombs[i].Until = min(n.Tombs[i].Until, tombstoneLimit)
	}
	for i := range n.Forced {
		n.Forced[i].Until = min(n.Forced[i].Until, limit)
	}
	n.Keep = min(n.Keep, limit.Add(core.CounterRest))
}

// Live drops expired state and returns the remaining votes, which share memory with n.
func (n *Name) Live(rec *Record, maxTTL time.Duration, now Time) []Vote {
	n.settle(rec, maxTTL, now)
	return n.Votes
}

// Idle drops expired state and reports whether nothing remains. The key may then be deleted,
// because its next token starts at the record's step, which is above all its earlier tokens. Call
// [Record.Advance] first, or an obsolete counter will appear to be needed.
func (n *Name) Idle(rec *Record, now Time) bool {
	n.settle(rec, 0, now)
	return !n.Known && len(n.Votes) == 0 && len(n.Tombs) == 0 && len(n.Forced) == 0 && len(n.Queue) == 0
}

// IdleAt returns the earliest time at which the key can become idle if it is not used again.
func (n *Name) IdleAt() Time {
	at := n.Keep
	for _, v := range n.Votes {
		at = max(at, v.Until)
	}
	for _, t := range n.Tombs {
		at = max(at, t.Until)
	}
	for _, f := range n.Forced {
		at = max(at, f.Until)
	}
	for _, e := range n.Queue {
		at = max(at, e.Until)
	}
	return at
}

// Void ends the votes, tombstones and waiters of an earlier run of the server. It keeps
// the counter, and records that the holders did not release.
func (n *Name) Void(rec *Record, now Time) {
	for i := range n.Votes {
		n.Votes[i].Until = now
	}
	n.Tombs, n.Forced, n.Queue = nil, nil, nil
	n.Keep = now.Add(core.CounterRest)
	n.settle(rec, 0, now)
}
