package core

import "github.com/quorumlock/quorum/clock"

// This file keeps the requests and observations of one run of a membership change from counting in another. For example,
// a request to open the new set is delayed. The change is abandoned and started again, and the request then finds the
// store at the stage that it expects, although old leases are still valid. Likewise, a store that looks the same in two
// surveys may have served the old set in between.
//
// A stamp reveals both. It is a nonce that a store keeps with its sets, and that an update must match. A flag in it
// records that the store has committed to the opening. "The wait" for a store is the MaxTTL for which it must have
// rejected the old set before the opening. Quoted names refer to the rules in set_change_rules.go.
//
// Only usable stores count: those that responded, belong to the change and can be updated.
//
// A client that does not decode stamps cannot tell the stage of a store that has one. Stores therefore have
// none while the change waits for old leases, unless the surveys are too far apart to be recent.

// stamp gives stores a stamp with the given flags.
func (s *survey) stamp(stores Mask, flags stamp) action {
	return updateEach(stores, func(i int) Fingerprints { return s.stampFor(i, flags) })
}

// stampFor returns the sets that a store serves once it has a stamp with the given flags. A store keeps
// its nonce, so that concurrent runs do not undo each other's progress, and the evidence of an opening.
func (s *survey) stampFor(store int, flags stamp) Fingerprints {
	if s.inStages(ChangeOpened, ChangeDone).Has(store) {
		flags |= stampCommitted
	}
	if s.stamped().Has(store) {
		return withStamp(s.cfg.Joint, s.sets[store].stamp()|flags)
	}
	return withStamp(s.cfg.Joint, s.nonce|flags)
}

// inheritedCommits returns the old stores whose commit is older than this run. An abandon may have
// seen such a commit, and the request that undoes it may still arrive ("inherited commit").
func (c *planner) inheritedCommits() Mask {
	if c.cfg.Bugs.has(BugInheritedCommitCounts) {
		return 0
	}
	return c.cfg.OldStores & c.committed() & c.where(func(i int) bool { return c.sets[i] == c.wait.observed[i].first })
}

// reliableCommits returns the committed or opened stores that no request of an earlier abandon can make serve the old set.
func (c *planner) reliableCommits() Mask {
	return c.committed()&^c.inheritedCommits() | c.at(ChangeOpened)
}

// renewStamps gives stores a stamp with a new nonce, which restarts the wait for them.
func (s *survey) renewStamps(stores Mask) action {
	return updateEach(stores, func(i int) Fingerprints { return withStamp(s.cfg.Joint, s.nonce|s.sets[i].stamp()&stampCommitted) })
}

// stamped returns the usable stores that have a stamp of this change.
func (s *survey) stamped() Mask {
	return s.where(func(i int) bool { return s.stages[i] == ChangeJoined && s.sets[i].stamp() != 0 })
}

// committed returns the usable stores that have committed to opening the new set.
func (s *survey) committed() Mask {
	return s.stamped() & s.where(func(i int) bool { return s.sets[i].Committed() })
}

// uncommitted returns the other usable stores at ChangeJoined.
func (s *survey) uncommitted() Mask { return s.at(ChangeJoined) &^ s.committed() }

// leaseWait tracks since when each store has rejected the old set.
type leaseWait struct {
	observed    [MaxMembers]observation
	joined      Mask          // stores that have left the old set, as last seen
	steady      Mask          // stores whose stamp an earlier survey has shown too
	updateAt    clock.Instant // when the last update was sent
	applied     Mask          // stores that applied an update since the last survey
	unverified  Mask          // joined stores that this run has yet to update
	needsStamps bool          // consecutive requests were too far apart to rule out a reversal without stamps
}

// observe updates since when each store has continuously rejected the old set, after a survey ("unbroken wait").
// reachable holds the stores that responded to the survey before it.
func (w *leaseWait) observe(now clock.Instant, s *survey, reachable Mask) {
	joined := s.inStages(ChangeJoined, ChangeOpened) // stores that serve the new set too early do not count
	w.steady = 0
	updateIsStale := w.applied != 0 && !s.cfg.recent(now, w.updateAt)
	if updateIsStale && !s.cfg.Bugs.has(BugOldUpdateCounts) {
		w.applied, w.needsStamps = 0, true
	}
	for i := range s.usable().All() {
		o := &w.observed[i]
		hadStamp, wasOpened := o.last.stamp().nonce() != 0, o.last == s.cfg.setsAt(ChangeOpened)
		if o.first.IsEmpty() {
			o.first = s.sets[i]
		}
		restart := false
		switch {
		case !joined.Has(i) || !w.joined.Has(i) || w.unverified.Has(i): // the wait has not begun
			restart = true
		case s.stages[i] == ChangeOpened:
			// The wait continues: the store has missed any reversal, or the run that opened it has waited.
		case hadStamp && o.last.stamp().nonce() == s.sets[i].stamp().nonce(): // it has kept its stamp
			w.steady = w.steady.With(i)
		case (hadStamp || wasOpened) && !s.cfg.Bugs.has(BugNewStampKeepsWait):
			restart = true // an abandon or a reversal may have restored the old set
		case !s.cfg.recent(now, o.after) && !s.cfg.Bugs.has(BugSurveyGapKeepsWait):
			restart, w.needsStamps = true, w.needsStamps || reachable.Has(i) // a reversal fits between the two surveys
		}
		if restart {
			o.since, w.unverified = now, w.unverified.Without(i)
			if s.sets[i] == s.cfg.setsAt(ChangeJoined) && !w.applied.Has(i) && !s.cfg.Bugs.has(BugJoinNotRepeated) {
				w.unverified = w.unverified.With(i) // a survey shows only its first shard ("own update")
			}
		}
		o.last, o.after = s.sets[i], s.began
	}
	w.joined, w.applied = joined|w.joined&s.unusable, 0
}

// recent reports whether less time has passed since t than a reversal takes, allowing for clock drift.
func (c *SetChangeConfig) recent(now, t clock.Instant) bool {
	return now.Sub(t) < c.Request.MaxTTL/10*9
}

// observation is the history of a store in this run.
type observation struct {
	first Fingerprints  // the first sets that it was seen to serve
	last  Fingerprints  // the latest
	after clock.Instant // it was last read after then
	since clock.Instant // if it has left the old set, it has rejected that set since then
}
