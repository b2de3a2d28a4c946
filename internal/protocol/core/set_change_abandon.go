package core

import "cmp"

// This file decides whether and how a membership change is abandoned, for example because an added store turns out to be
// unreliable. An abandon walks the stores back from the joint set, which needs a quorum of both sets, to the old one.
// That is safe only if the new set was never opened to clients, who could otherwise hold the same locks as clients of the
// old set. The abandon may not reach the stores that would show the opening.
//
// Before the opening, a quorum of the old stores therefore commits to the change, by recording a flag. An abandon needs
// an old quorum of stores that either serve the old set or are uncommitted, which means at ChangeJoined without that flag
// (see "commit" in set_change_rules.go). If missing stores leave this in doubt, it tries again later. A store is missing, or
// unusable, if it has not responded or cannot be updated.

// abandon abandons a change, so that all stores serve only the old set again. It also abandons
// other changes from the same old set that have not passed ChangeJoining, because two such changes
// can block each other.
//
// Joint clients are no obstacle, because they have votes in an old quorum. If a store serves the new set and no quorum
// serves the old one, the result is a conflict. While a quorum does serve the old set, such a store is restored like any
// other. An opening that the survey does not show is ruled out by the commits, or by mayHideOpening.
//
// The old set is restored before the joint one is withdrawn, so that clients always have a set to
// use, even if the abandon is interrupted.
//
// abandon returns the next action. recorded reports whether the run has written the retirement record.
func (s *survey) abandon(recorded bool) action {
	oldStoreMissing := s.unusable&s.cfg.OldStores != 0
	goal := FingerprintsOf(s.cfg.From)
	if oldStoreMissing {
		goal = withBehindFlag(s.cfg.From) // the missing store may have left the set
	}
	toRestore, foreign := s.storesToRestore(goal)
	g := s.groups()
	restored := s.cfg.Old.Met(g.old)
	uncommitted := s.uncommitted()
	emptyOld := g.empty & s.cfg.OldStores
	newSetOpened := s.inStages(ChangeOpened, ChangeDone) != 0 && !s.oldSetHasQuorum()
	tooManyForeign := !s.cfg.Old.Met(s.cfg.all() &^ foreign)
	anyCommitted := s.committed() != 0 && !s.cfg.Bugs.has(BugAbandonIgnoresCommits)
	anyMayHaveCommitted := anyCommitted || oldStoreMissing
	switch {
	case newSetOpened, tooManyForeign:
		return conflict
	case anyCommitted && !s.cfg.Old.Met(g.old|uncommitted|s.unusable): // no old quorum can be uncommitted
		return conflict
	case !restored && s.mayHideOpening(g.empty|s.quarantined) && anyMayHaveCommitted:
		// Data loss may have erased an opening, so every old store must show that it has not committed.
		return retryLater
	case anyCommitted && !s.cfg.Old.Met(g.old|uncommitted): // only the missing stores could complete an uncommitted quorum
		return retryLater
	case !restored && uncommitted != 0:
		// The added stores come first, so that a run that opens the new set without committing
		// cannot do so afterwards.
		return s.restore(cmp.Or(uncommitted&^s.cfg.OldStores, uncommitted), s.cfg.setsAt(ChangeJoining))
	case restored && toRestore != 0:
		// The old stores come first, because joint clients need the added stores until they have returned.
		return s.restore(cmp.Or(toRestore&s.cfg.OldStores, toRestore), goal)
	case restored && !recorded:
		return s.delegate(WorkRetire, s.cfg.OldStores&g.old)
	case restored:
		return finished
	}
	// The old set can get a quorum only from empty stores. They may have been erased after a completed
	// change, so they are used only if no quorum can be serving the new set.
	switch {
	case !s.cfg.Old.Met(g.old|emptyOld) || s.cfg.New.Met(s.unusable):
		return retryLater
	case s.cfg.New.Met(s.unusable | s.at(changeForeign)):
		return conflict
	}
	return update(emptyOld, goal)
}

// storesToRestore returns the stores that an abandon must update to goal, and the old stores that it
// cannot update because they serve an unrelated set.
func (s *survey) storesToRestore(goal Fingerprints) (toRestore, foreign Mask) {
	for i := range s.usable().All() {
		inOld, sets := s.cfg.OldStores.Has(i), s.sets[i]
		if sets == goal || sets.IsEmpty() {
			continue
		}
		inOtherChange := sets.Has(s.cfg.From) || (!inOld && s.isJointOfOtherChange(sets))
		if s.stages[i] != changeForeign || inOtherChange {
			toRestore = toRestore.With(i)
		} else if inOld {
			foreign = foreign.With(i)
		}
	}
	return toRestore, foreign
}

// restore makes stores serve sets, which include the old set. Old stores that have left it get a stamp first, so
// that a delayed request cannot restore the old set during a later run ("stamped restore").
func (s *survey) restore(stores Mask, sets Fingerprints) action {
	if unstamped := stores & s.cfg.OldStores &^ s.groups().old &^ s.stamped(); unstamped != 0 && !s.cfg.Bugs.has(BugRestoreWithoutStamp) {
		return s.stamp(unstamped, 0)
	}
	return update(stores, sets)
}

// mayHideOpening reports whether a quorum may have served the new set although no store shows that ("hidden opening").
// lost holds the empty and the quarantined stores, which include every store that has lost the vote
// of a valid lease. A store that has recovered looks like any other, so the tokens and values of the
// new set are protected against one such store, unless the old set has no quorum without it anyway.
func (s *survey) mayHideOpening(lost Mask) bool {
	if s.cfg.Bugs.has(BugAbandonIgnoresLoss) {
		return false
	}
	for i := range s.cfg.Old.N() {
		completesNewQuorum := s.cfg.New.Met(s.unusable.With(i) | lost) // if store i has lost its data and recovered
		if completesNewQuorum && s.cfg.Old.Met(s.usable().Without(i)) {
			return true
		}
	}
	return s.cfg.New.Met(s.unusable | lost)
}

// isJointOfOtherChange reports whether sets is a single set that some store serves together with the old set.
// It is then the joint set of another change from the old set.
func (s *survey) isJointOfOtherChange(sets Fingerprints) bool {
	set, single := sets.single()
	servesBoth := func(i int) bool {
		other := s.sets[i]
		return other.Len() == 2 && other.Has(s.cfg.From) && other.Has(set)
	}
	return single && s.where(servesBoth) != 0
}
