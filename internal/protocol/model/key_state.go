package model

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file maintains the state of one key: its votes, its waiters, its counter of tokens, and its tombstones, which
// reject late requests of released attempts. The model has no timers, so each request first calls settle to drop what has
// expired. For example, a holder crashes, and the next Acquire after its TTL removes its vote. The counter outlives the
// vote, so that the next token is higher. It is dropped only once the record's step, where a key without a counter
// starts, has passed it.

func byVoter(v Vote, id core.ID) int          { return v.Owner.ID.Compare(id) }
func byTombstone(t Tombstone, id core.ID) int { return t.ID.Compare(id) }
func byForced(f Forced, id core.ID) int       { return f.ID.Compare(id) }

// vote returns the vote of any attempt of id, or nil.
func (k *KeyState) vote(id core.ID) *Vote {
	if i, ok := slices.BinarySearchFunc(k.Votes, id, byVoter); ok {
		return &k.Votes[i]
	}
	return nil
}

// put stores v in place of any vote of the same ID, and returns a pointer to it.
func (k *KeyState) put(v Vote) *Vote {
	i, ok := slices.BinarySearchFunc(k.Votes, v.Owner.ID, byVoter)
	if ok {
		k.Votes[i] = v
	} else {
		k.Votes = slices.Insert(k.Votes, i, v)
	}
	return &k.Votes[i]
}

// remove drops the vote of id, if there is one.
func (k *KeyState) remove(id core.ID) {
	if i, ok := slices.BinarySearchFunc(k.Votes, id, byVoter); ok {
		k.Votes = slices.Delete(k.Votes, i, i+1)
	}
}

// blocker returns the longest-lasting vote that prevents id from getting one in the given mode, or
// nil.
func (k *KeyState) blocker(id core.ID, mode core.Mode) *Vote {
	var found *Vote
	for i := range k.Votes {
		v := &k.Votes[i]
		if v.Owner.ID == id || (mode == core.Shared && v.Mode == core.Shared) {
			continue
		}
		if found == nil || v.Until > found.Until {
			found = v
		}
	}
	return found
}

// readers counts the shared votes.
func (k *KeyState) readers() int {
	if len(k.Votes) > 0 && k.Votes[0].Mode == core.Exclusive {
		return 0
	}
	return len(k.Votes)
}

// addTombstone rejects the owner's current and earlier attempts until the given time.
func (k *KeyState) addTombstone(o core.Owner, until Time) {
	i, ok := slices.BinarySearchFunc(k.Tombs, o.ID, byTombstone)
	if !ok {
		k.Tombs = slices.Insert(k.Tombs, i, Tombstone{ID: o.ID})
	}
	t := &k.Tombs[i]
	t.Attempt, t.Until = max(t.Attempt, o.Attempt), max(t.Until, until)
}

func (k *KeyState) hasTombstone(o core.Owner) bool {
	i, ok := slices.BinarySearchFunc(k.Tombs, o.ID, byTombstone)
	return ok && o.Attempt <= k.Tombs[i].Attempt
}

// superseded reports whether a later attempt of the owner waits in the queue.
func (k *KeyState) superseded(o core.Owner) bool {
	i := k.queueIndex(o.ID)
	return i >= 0 && o.Attempt < k.Queue[i].Owner.Attempt
}

// removeOthers removes all votes except id's, and records their owners in Forced.
func (k *KeyState) removeOthers(id core.ID, label string, until Time) {
	for _, v := range k.Votes {
		if v.Owner.ID == id {
			continue
		}
		f := Forced{ID: v.Owner.ID, Label: label, Until: until}
		if i, ok := slices.BinarySearchFunc(k.Forced, f.ID, byForced); ok {
			k.Forced[i] = f
		} else {
			k.Forced = slices.Insert(k.Forced, i, f)
		}
		k.Last = core.PreviousUnknown
	}
	k.Votes = slices.DeleteFunc(k.Votes, func(v Vote) bool { return v.Owner.ID != id })
}

// forcedBy returns the label of the owner that took the key from id by force.
func (k *KeyState) forcedBy(id core.ID) (label string, ok bool) {
	i, ok := slices.BinarySearchFunc(k.Forced, id, byForced)
	if !ok {
		return "", false
	}
	return k.Forced[i].Label, true
}

// settle drops all expired state. maxTTL is 0 unless the client belongs to the store's set. If it
// is positive, settle also shortens expiries that are later than any request could have set, which
// happens when the clock goes back. The limit for queue entries does not depend on the set.
func (k *KeyState) settle(rec *Record, maxTTL time.Duration, now Time) {
	if maxTTL > 0 {
		k.capExpiries(now.Add(maxTTL), now.Add(maxTTL).Add(maxTTL))
	}
	for i := range k.Queue {
		e := &k.Queue[i]
		e.Until, e.Turn = min(e.Until, now.Add(core.KeepMax)), min(e.Turn, now.Add(e.Claim))
	}
	live := len(k.Votes)
	k.Votes = slices.DeleteFunc(k.Votes, func(v Vote) bool { return v.Until <= now })
	if len(k.Votes) < live {
		k.Last = core.PreviousExpired
	}
	k.Tombs = slices.DeleteFunc(k.Tombs, func(t Tombstone) bool { return t.Until <= now })
	k.Forced = slices.DeleteFunc(k.Forced, func(f Forced) bool { return f.Until <= now })
	k.Queue = slices.DeleteFunc(k.Queue, func(e Entry) bool { return e.Until <= now })
	// Tokens still increase without the counter, because the key then starts at the record's first token.
	if k.Known && !k.inUse() && now >= k.Keep && k.Counter < rec.firstToken() {
		k.Known = false
		k.Counter, k.Writer = 0, false
		k.Keep = 0
		k.Last = core.PreviousUnknown
	}
}

// inUse reports whether the key has a holder or a waiter.
func (k *KeyState) inUse() bool { return len(k.Votes) > 0 || len(k.Queue) > 0 }

// capExpiries caps expiries at limit. Tombstones are capped at tombstoneLimit, because they last
// for MaxTTL plus a call timeout, which is at most another MaxTTL.
func (k *KeyState) capExpiries(limit, tombstoneLimit Time) {
	for i := range k.Votes {
		k.Votes[i].Until = min(k.Votes[i].Until, limit)
	}
	for i := range k.Tombs {
		k.Tombs[i].Until = min(k.Tombs[i].Until, tombstoneLimit)
	}
	for i := range k.Forced {
		k.Forced[i].Until = min(k.Forced[i].Until, limit)
	}
	k.Keep = min(k.Keep, limit.Add(core.CounterRest))
}

// Live drops expired state and returns the remaining votes, which share memory with k.
func (k *KeyState) Live(rec *Record, maxTTL time.Duration, now Time) []Vote {
	k.settle(rec, maxTTL, now)
	return k.Votes
}

// Idle drops expired state and reports whether nothing remains. The key may then be deleted,
// because its next token starts at the record's step, which is above all its earlier tokens. Call
// [Record.Advance] first, or an obsolete counter will appear to be needed.
func (k *KeyState) Idle(rec *Record, now Time) bool {
	k.settle(rec, 0, now)
	remembersOwners := len(k.Tombs) > 0 || len(k.Forced) > 0
	return !k.Known && !k.inUse() && !remembersOwners
}

// IdleAt returns the earliest time at which the key can become idle if it is not used again.
func (k *KeyState) IdleAt() Time {
	at := k.Keep
	for _, v := range k.Votes {
		at = max(at, v.Until)
	}
	for _, t := range k.Tombs {
		at = max(at, t.Until)
	}
	for _, f := range k.Forced {
		at = max(at, f.Until)
	}
	for _, e := range k.Queue {
		at = max(at, e.Until)
	}
	return at
}

// Void ends the votes, tombstones and waiters of an earlier run of the server. It keeps
// the counter, and records that the holders did not release.
func (k *KeyState) Void(rec *Record, now Time) {
	for i := range k.Votes {
		k.Votes[i].Until = now
	}
	k.Tombs = nil
	k.Forced = nil
	k.Queue = nil
	k.Keep = now.Add(core.CounterRest)
	k.settle(rec, 0, now)
}
