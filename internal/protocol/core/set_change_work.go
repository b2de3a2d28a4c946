package core

import "github.com/quorumlock/quorum/clock"

// This file decides when a membership change hands work to its caller, and for which stores. The state machine only
// updates the sets that stores serve and raises their tokens. Lock values and quarantines take other protocols. For
// example, before the new set is opened to clients, Work returns WorkCopy, and the machine pauses until the caller has
// copied the values and called WorkDone. The numbered rules are in set_change_rules.go.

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
	// WorkReadmit switches stores from the old set to the joint one after the new set has been opened,
	// and quarantines them; see [Readmitting].
	WorkReadmit
	// WorkRetire writes the retirement records of the sets that the change has taken out of use.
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

// WorkDone resumes the change. succeeded holds the stores for which the work succeeded. A failed copy
// is requested again, unless another SetChange has done it meanwhile.
func (c *SetChange) WorkDone(now clock.Instant, succeeded Mask) {
	switch c.work {
	case WorkInit:
		c.initTried, c.initialized = c.initTried|c.requested, c.initialized|succeeded
	case WorkCopy:
		c.copied = succeeded != 0
	case WorkReadmit:
		c.health.stuck |= c.requested &^ succeeded
	case WorkRetire:
		c.recorded = true
	}
	c.Start(now)
}

// delegate asks the caller to perform work on those of the stores that have responded.
func (s *survey) delegate(work ChangeWork, stores Mask) action {
	return action{task: taskWork, work: work, stores: stores &^ s.unusable}
}

// prepareAdded returns the next action that makes the added stores ready for joint clients, if one is
// due. The old stores accept the joint set only afterwards, because that makes clients move.
func (c *planner) prepareAdded() (a action, due bool) {
	usable := c.usable()
	added := usable &^ c.cfg.OldStores
	switch join := c.updateToStage(added, ChangeJoining); {
	case !c.cfg.New.Met(usable): // the new set may be mistyped, so no store is bound to it yet
		return retryLater, true
	case join.stores != 0:
		return join, true
	case added&^c.initTried != 0:
		return c.delegate(WorkInit, added&^c.initTried), true
	case !c.cfg.New.Met(usable & (c.cfg.OldStores | c.initialized)): // too few stores vote, so WorkInit is repeated
		c.initTried = c.initialized
		return retryLater, true
	}
	return action{}, false
}

// needReadmission returns the stores that need WorkReadmit (rule 3): those of the new set that serve only the
// old set although the new set may be opened. If the change raises MaxTTL, a client of the old set may have
// given a store too short a quarantine, so there are two more cases. After the opening, stores at ChangeJoining
// are included. Before it, a single store that shows a commit or an opening suffices if the old set has no
// quorum, because data loss may have erased the other evidence.
func (s *survey) needReadmission(mayOpen bool) Mask {
	// An added store that serves only the new set is no evidence, because a client may have bound it.
	opening := s.at(ChangeOpened) | s.cfg.OldStores&(s.at(ChangeDone)|s.committed())
	switch stores := s.cfg.NewStores; {
	case s.cfg.Bugs.has(BugNoReadmission):
		return 0
	case s.cfg.RaisesMaxTTL && mayOpen:
		return stores & s.inStages(ChangeOld, ChangeJoining)
	case mayOpen, s.cfg.RaisesMaxTTL && !s.oldSetHasQuorum() && opening != 0:
		return stores & s.at(ChangeOld)
	}
	return 0
}
