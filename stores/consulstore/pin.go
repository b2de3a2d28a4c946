package consulstore

import "slices"

// A restore that loses only a release breaks no guarantee, but it brings back the vote. That vote
// would never expire if the client kept renewing its session for other locks, which is why a
// release normally writes a witness.
//
// A client that keeps locking the same uncontended key saves that operation and pins the session
// to the key instead. Every use of a pinned session reads the key or compares its counter, so the
// client finds a restored vote and stops renewing the session.

// pinStreak is the number of consecutive votes on one key after which a session is pinned. It
// keeps the cost of the sessions that are abandoned on a change of key below the saving.
const pinStreak = 32

// canPin reports whether the release of the vote may omit the witness.
func (v ownVote) canPin(key string) bool {
	return v.session.key == key && v.session.streak >= pinStreak && len(v.snap.queue) == 0
}

// afterRelease returns the state of the session once its vote on key has been released.
func (s *session) afterRelease(key string, pinned bool) *session {
	after := *s
	if after.key != key {
		after.key, after.streak = key, 0
	}
	after.streak++
	after.pinned = pinned
	return &after
}

// discardRestored drops the pinned sessions whose released votes appear in a snapshot.
func (c *call) discardRestored(snap *snapshot) {
	if c.cached || len(snap.votes) == 0 {
		return
	}
	restored := func(s *session) bool {
		return s.pinned && slices.ContainsFunc(snap.votes, func(v storedVote) bool { return v.session == s.id })
	}
	if c.unused != nil && restored(c.unused) {
		c.unused = nil
	}
	c.spares.mu.Lock()
	defer c.spares.mu.Unlock()
	c.spares.free = slices.DeleteFunc(c.spares.free, restored)
}
