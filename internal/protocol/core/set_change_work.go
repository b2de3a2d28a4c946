package core

import "github.com/quorumlock/quorum/clock"

// A membership change needs more than its state machine can do, which only updates the sets that stores serve (accept
// requests from) and raises their tokens. For example, when {a, b, c} becomes {c, d, e}, the lock values must be copied
// to d and e before clients use the new set alone. The machine then pauses, Work returns WorkCopy, and the caller copies
// the values and calls WorkDone. This file defines that exchange, and decides which stores need WorkInit and WorkReadmit.
//
// An added store is one that is only in the new set. Clients move by way of the joint set, which needs a quorum of both
// sets. The new set is open once stores may serve it. [ChangeStage] lists the sets that a store serves at each stage.

// ChangeWork is a part of a membership change that concerns more than the stores' records, and
// that the caller of a [SetChange] therefore performs.
type ChangeWork uint8

// The kinds of work, in the order in which they occur.
const (
	WorkNone ChangeWork = iota
	// WorkInit lets the added stores vote and gives them the values, before clients need them.
	WorkInit
	// WorkCopy copies the values to the new set. Clients of the old set can no longer write, and
	// clients of the new set cannot read yet.
	WorkCopy
	// WorkReadmit quarantines stores that have missed the change, and makes them serve the joint set.
	WorkReadmit
	// WorkRetire records in the stores which sets the change has taken out of use.
	WorkRetire
)

// Work returns the work for which the change is waiting, and the stores that it concerns. The
// caller reports the result with WorkDone.
func (c *SetChange) Work() (ChangeWork, Mask) {
	if c.task != taskWork {
		return WorkNone, 0
	}
	return c.work, c.requested
}

// Usable returns the stores that responded to the last survey, belong to the change and can be updated.
// Work must not wait for the others.
func (c *SetChange) Usable() Mask { return c.usable() }

// WorkDone resumes the change. succeeded holds the stores for which the work succeeded.
func (c *SetChange) WorkDone(now clock.Instant, succeeded Mask) {
	switch c.work {
	case WorkInit: // prepareAdded repeats it if the voting stores form no quorum
		c.initTried, c.initialized = c.initTried|c.requested, c.initialized|succeeded
	case WorkCopy: // a failed copy is requested again, unless another run has done it meanwhile
		c.copied = succeeded != 0
	case WorkReadmit: // the change continues without the stores that failed
		c.health.stuck |= c.requested &^ succeeded
	case WorkRetire: // the records only help clients to catch up, so a failure is ignored
		c.recorded = true
	}
	c.Start(now)
}

// delegate asks the caller to perform work on those of the stores that have responded.
func (s *survey) delegate(work ChangeWork, stores Mask) action {
	return action{task: taskWork, work: work, stores: stores &^ s.unusable}
}

// prepareAdded makes the added stores ready for clients of the joint set, and returns the next action if one is
// due. It comes before any update of the old stores, because clients move as soon as those serve the joint set.
func (c *planner) prepareAdded() (a action, due bool) {
	usable := c.usable()
	if !c.cfg.New.Met(usable) {
		return retryLater, true // the new set may be mistyped, so no store is bound to it yet
	}
	// First, the added stores must serve the joint set.
	added := usable &^ c.cfg.OldStores
	if join := c.updateToStage(added, ChangeJoining); join.stores != 0 {
		return join, true
	}
	// They are empty, and therefore in quarantine, which the caller ends.
	if untried := added &^ c.initTried; untried != 0 {
		return c.delegate(WorkInit, untried), true
	}
	if voting := usable & (c.cfg.OldStores | c.initialized); !c.cfg.New.Met(voting) {
		c.initTried = c.initialized // the others are tried again after the pause
		return retryLater, true
	}
	return action{}, false
}

// needReadmission returns the stores of the new set that must be quarantined again before they vote in it.
//
// For example, c has lost its data, and a client that knows only the old set was the first to reach it. That client has
// ended the quarantine, perhaps without a quorum, so c may lack votes and tokens of the new set. The only sign is that c
// serves the old set although the change is past it.
func (c *planner) needReadmission() Mask {
	if c.cfg.Bugs.has(BugNoReadmission) {
		return 0
	}
	outdated := c.cfg.NewStores & c.at(ChangeOld)
	if c.mayOpen() {
		if c.cfg.RaisesMaxTTL {
			// A quarantine of the old MaxTTL is too short, so even a store that also serves the joint set is suspect.
			outdated |= c.cfg.NewStores & c.at(ChangeJoining)
		}
		return outdated
	}
	// The new set is not known to be open, but data loss may have erased the proof. If it has the longer MaxTTL, its
	// leases can outlast the store's quarantine, so one store that shows an opening or has committed to it is enough.
	// An added store that serves only the new set does not count, because a client may have used it too early.
	signsOfOpening := c.at(ChangeOpened) | c.cfg.OldStores&(c.at(ChangeDone)|c.committed())
	if c.cfg.RaisesMaxTTL && signsOfOpening != 0 && !c.oldSetHasQuorum() {
		return outdated
	}
	return 0
}
