package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file chooses the next task of a membership change after each survey, which reads the sets that the stores serve
// (accept requests from). Normally, a run prepares the added stores, advances all stores to ChangeJoining and then
// ChangeJoined, prepares the opening of the new set (set_change_open.go), and advances them to ChangeOpened and
// ChangeDone. A run can crash at any point, so it derives its place in that sequence from the survey. For example, if
// some stores are at ChangeJoined and the rest at ChangeJoining, it updates the rest. The central decision is mayOpen:
// whether stores may serve the new set.
//
// A store is "early" if it serves only the new set before that set is open, for example because a client of the new set
// used it while it was empty. A stamp is a nonce in a store that makes delayed updates fail. A store commits by setting a
// flag in it, which rules out abandoning the change. Quoted names refer to the rules in set_change_rules.go.

// action is the next task of a [SetChange].
type action struct {
	task   changeTask
	stores Mask
	sets   [MaxMembers]Fingerprints // for taskUpdate: the sets that each store should serve
	work   ChangeWork               // for taskWork
	pause  time.Duration            // for taskPause
}

var (
	retryLater = action{task: taskPause, pause: changePause}
	finished   = action{task: taskDone}
	conflict   = action{task: taskFailed}
)

// update makes stores serve sets, provided that they have not changed since the survey.
func update(stores Mask, sets Fingerprints) action {
	return updateEach(stores, func(int) Fingerprints { return sets })
}

// updateEach is like update, with different sets for each store.
func updateEach(stores Mask, sets func(store int) Fingerprints) action {
	a := action{task: taskUpdate, stores: stores}
	for i := range stores.All() {
		a.sets[i] = sets(i)
	}
	return a
}

// planner is everything that a run knows about the stores. It makes the decisions, and sends no requests.
type planner struct {
	survey
	health changeHealth
	wait   leaseWait
	tokens tokenRaise

	stage       ChangeStage   // that a quorum of each set has reached
	seenEarly   Mask          // stores that served only the new set in the last survey, which did not show it open
	initTried   Mask          // added stores for which WorkInit has been done
	initialized Mask          // added stores that vote
	recorded    bool          // WorkRetire has been done
	copied      bool          // a quorum of the new set has the values
	mayOpenAt   clock.Instant // when the last survey began that permits the new set to be served, or Never
}

// mayOpen reports whether stores may serve the new set.
func (c *planner) mayOpen() bool { return c.mayOpenAt != Never }

// changeHealth tracks the stores that a run must not wait for.
type changeHealth struct {
	hung      Mask // stores whose last call timed out; surveys do not wait for them
	rejected  Mask // stores that rejected a request since their last survey
	diverged  Mask // stores that rejected a request, although they have not changed; see ForShard
	failing   Mask // stores whose last update failed
	stuck     Mask // stores whose last two updates failed; they count as unresponsive
	reachable Mask // stores that responded to the last finished survey
}

// surveyed records that a store has responded to a survey.
func (h *changeHealth) surveyed(store int, unchanged bool) {
	if h.rejected.Has(store) && unchanged { // no other run was first, so the shards of the store disagree
		h.diverged = h.diverged.With(store)
	}
	h.rejected = h.rejected.Without(store)
}

// updateFailed records that stores have failed to apply an update.
func (h *changeHealth) updateFailed(stores Mask) {
	h.stuck |= h.failing & stores
	h.failing |= stores
}

// hasQuorum reports whether stores are enough for the next step.
func (c *planner) hasQuorum(stores Mask) bool {
	enoughOld := c.mayOpen() || c.cfg.Old.Met(stores)
	enoughNew := c.cfg.Until == ChangeOld || c.cfg.New.Met(stores)
	return enoughOld && enoughNew
}

// afterSurvey adds a finished survey to the run's history and returns the next action.
func (c *planner) afterSurvey(now clock.Instant) action {
	h := &c.health
	h.updateFailed(h.diverged)
	c.wait.observe(now, &c.survey, h.reachable)
	c.unusable |= h.stuck
	h.reachable = c.usable()
	if marksReadTooEarly := c.awaitsOldLeases(c.tokens.readAt); marksReadTooEarly && !c.cfg.Bugs.has(BugEarlyRaiseKept) {
		// Clients of the old set may have issued tokens and written values since ("late raise").
		c.tokens.raised, c.copied = 0, false
	}
	c.recognizeLateStores()
	a := c.plan(now)
	h.reachable = c.usable()
	if a.task == taskSurvey {
		h.reachable = 0
	}
	if a.task == taskPause {
		h.failing, h.stuck = 0, 0 // they may have recovered by the next survey
	}
	return a
}

// plan decides what to do next from the sets that the stores serve.
func (c *planner) plan(now clock.Instant) action {
	switch diverged := c.health.diverged & c.at(ChangeJoined); {
	case c.cfg.Until == ChangeNone:
		c.readStage()
		return finished
	case diverged != 0:
		return c.renewStamps(diverged)
	case c.cfg.Until == ChangeOld:
		a := c.abandon(c.recorded)
		if a == finished {
			c.stage = ChangeOld
		}
		return a
	case c.foreignStoresConflict():
		return conflict
	}
	c.unusable |= c.at(changeForeign) // the change continues without them
	if a, due := c.decideOpening(now); due {
		return a
	}
	c.updateStage()
	if c.oldSetHasQuorum() {
		if a, due := c.prepareAdded(); due {
			return a
		}
	}
	if stores := c.needReadmission(); stores != 0 {
		return c.delegate(WorkReadmit, stores)
	}
	until := c.cfg.Until
	if !c.mayOpen() { // move the clients from the old set to the joint one
		switch {
		case c.stage < ChangeJoining || (until <= ChangeJoining && c.stage == ChangeJoining):
			return c.advance(ChangeJoining)
		case c.stage < ChangeJoined || until <= ChangeJoined:
			return c.advance(ChangeJoined)
		}
		return c.prepareOpening(now)
	}
	switch { // move them from the joint set to the new one
	case c.stage < ChangeOpened || c.inStages(ChangeNone, ChangeJoined) != 0:
		return c.advance(ChangeOpened)
	case !c.recorded:
		return c.delegate(WorkRetire, c.cfg.NewStores&c.groups().new)
	case until <= ChangeOpened && c.stage == ChangeOpened:
		return finished
	}
	return c.advance(ChangeDone)
}

// decideOpening grants or withdraws the permission to open the new set. If the survey leaves that in doubt,
// an action is due that resolves it.
func (c *planner) decideOpening(now clock.Instant) (a action, due bool) {
	staysOpen := c.mayOpen() && c.cfg.New.Met(c.groups().new)
	switch {
	case c.oldSetHasQuorum(): // the change has not come that far, or was undone
		c.mayOpenAt, c.recorded = Never, false
		c.wait.joined = 0
	case c.opened() || c.readyToOpen(now) || staysOpen:
		c.mayOpenAt = c.began
	case c.mayOpen() && (c.cfg.recent(now, c.mayOpenAt) || c.cfg.Bugs.has(BugPermissionKept)):
		// The permission stands, because the change cannot have been reversed yet ("expiring permission").
	default:
		c.mayOpenAt = Never
		if c.unusableMayHideOpening() {
			return retryLater, true // the outcome depends on the unresponsive stores
		}
	}
	early := c.at(ChangeDone)
	c.seenEarly &= early
	if c.mayOpen() {
		return action{}, false
	}
	if early != c.seenEarly && !c.cfg.Bugs.has(BugNoSecondSurvey) {
		// The store may only seem early, because it was read after a concurrent run had finished ("second survey").
		c.seenEarly = early
		return action{task: taskSurvey}, true
	}
	mayHaveBeenComplete := !c.oldSetHasQuorum() && early&c.cfg.OldStores != 0
	pending := c.cfg.OldStores & (c.uncommitted() | c.at(ChangeNone))
	if mayHaveBeenComplete && pending != 0 && !c.cfg.Bugs.has(BugCompletionErased) {
		// After data loss, only the early stores may show that the change was complete. The other old
		// stores commit before those are reverted, so that no abandon can follow ("last evidence").
		c.updateStage()
		return c.stamp(pending, stampCommitted), true
	}
	return action{}, false
}

// unusableMayHideOpening reports whether the unusable stores could complete the quorums of an open new set.
func (s *survey) unusableMayHideOpening() bool {
	opened, joined := s.inStages(ChangeOpened, ChangeDone), s.inStages(ChangeJoined, ChangeDone)
	return s.cfg.New.Met(opened|s.unusable) && s.cfg.Old.Met(joined|s.unusable)
}

// readStage determines the stage from the responding stores without modifying them. A quorum that
// serves the old set is enough for ChangeOld, because the new stores may not exist yet. If both
// sets are served, clients that know only one set have used empty stores: the old ones after the
// change, or the new ones before it. No stage applies in that case.
func (c *planner) readStage() {
	old, open := c.oldSetHasQuorum(), c.cfg.New.Met(c.inStages(ChangeOpened, ChangeDone))
	if c.opened() && !old {
		c.mayOpenAt = c.began
	}
	c.updateStage()
	switch {
	case old && open:
		c.stage = ChangeNone
	case old:
		c.stage = max(c.stage, ChangeOld)
	}
}

// updateStage finds the stage that a quorum of each set has reached. Once the new set may be served,
// only its own quorum counts, since the old stores may be switched off.
func (c *planner) updateStage() {
	c.stage = ChangeNone
	for s := ChangeOld; s <= ChangeDone; s++ {
		reached := c.inStages(s, ChangeDone)
		if c.cfg.metByBoth(reached) || (c.mayOpen() && c.cfg.New.Met(reached)) {
			c.stage = s
		}
	}
}

// advance updates every store that has not reached the given stage. If all have, and it is the last
// stage requested, the change ends.
func (c *planner) advance(to ChangeStage) action {
	switch a := c.updateToStage(c.usable(), to); {
	case a.stores != 0:
		return a
	case c.stage < to:
		return retryLater
	}
	return finished
}

// updateToStage updates those of the stores that have not reached a stage. There may be none.
func (c *planner) updateToStage(stores Mask, to ChangeStage) action {
	a := action{task: taskUpdate}
	for i := range stores.All() {
		from, goal := c.stages[i], to
		if to == ChangeJoining && !c.cfg.OldStores.Has(i) {
			goal = ChangeJoined // no client of the old set uses this store
		}
		early := from == ChangeDone && !c.mayOpen()
		flagOutdated := from == ChangeDone && to == ChangeDone && c.sets[i] != c.target(to) // the behind flag must be set or cleared
		steadyCommit := c.wait.steady.Has(i) && c.sets[i].Committed()
		switch {
		case early && c.cfg.OldStores.Has(i) && !c.oldSetHasQuorum():
			a.sets[i] = c.stampFor(i, stampCommitted) // it may show that the change was complete ("last evidence")
		case early:
			a.sets[i] = c.target(ChangeJoined) // it served the new set too early; it must not serve the old one again
		case from >= goal && !flagOutdated:
			continue
		case goal == ChangeOpened && !steadyCommit && !c.cfg.Bugs.has(BugOpenWithoutStamp):
			a.sets[i] = c.stampFor(i, stampCommitted) // first, so that a delayed opening fails in a later run ("stamped opening")
		default:
			a.sets[i] = c.target(goal)
		}
		a.stores = a.stores.With(i)
	}
	return a
}
