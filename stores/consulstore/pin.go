package consulstore

import "slices"

// If a snapshot restore undoes only a release, no guarantee is broken, but the released vote
// reappears. It would never expire if the client kept renewing its session for other locks. A
// release therefore normally writes a witness key (see restore.go), which lets the client detect
// the restore and discard its sessions.
//
// A client that keeps locking the same uncontended key omits the witness and pins the session
// instead: the session may then be reused only for that key. Every such use reads the key or
// compares its counter, so the client finds a restored vote and stops renewing the session.

// pinStreak is the number of consecutive releases of one key after which a session is pinned. It
// limits how often a client that moves on to another key has to create a session.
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

// discardRestored stops reusing each pinned session that still holds a vote in snap, so that the
// vote expires.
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
