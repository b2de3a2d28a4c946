package core

import "github.com/quorumlock/quorum/clock"

// This file interprets one survey, in which a membership change asks every store which sets it serves (accepts requests
// from). Stores record no stage, so it is derived from those sets. For example, a store that serves the old set and the
// joint set, which combines old and new, is at ChangeJoining. A store whose sets do not belong to this change is foreign.
// The behind flag records that some other store has missed a change. Decisions that need earlier surveys are in
// set_change_plan.go.

// survey is one reading of the sets that the stores serve. Conclusions that need no history are its methods.
type survey struct {
	cfg         *SetChangeConfig
	began       clock.Instant
	nonce       stamp                    // for new stamps; no earlier task or run has used it
	sets        [MaxMembers]Fingerprints // the last response of each store
	stages      [MaxMembers]ChangeStage  // the stages that those responses imply
	unusable    Mask                     // stores that did not respond; the planner adds those that are foreign or cannot be updated
	retired     Mask                     // stores whose response has SetsResponse.Retired
	quarantined Mask                     // stores in quarantine, even if its period has elapsed; only an abandon reads this
}

func (s *survey) begin(now clock.Instant) {
	s.began = now
	s.unusable = s.cfg.all()
	s.retired = 0
	s.quarantined = 0
}

func (s *survey) addResponse(store int, a Response) {
	s.unusable = s.unusable.Without(store)
	s.sets[store], s.stages[store] = a.Sets, s.cfg.stageOf(a.Sets)
	if a.Retired {
		s.retired = s.retired.With(store)
	}
	if a.Step.Quarantine != "" {
		s.quarantined = s.quarantined.With(store)
	}
}

func (s *survey) usable() Mask { return s.cfg.all() &^ s.unusable }

func (c *SetChangeConfig) all() Mask { return c.OldStores | c.NewStores }

// setsAt returns the sets that a store serves at a stage.
func (c *SetChangeConfig) setsAt(s ChangeStage) Fingerprints {
	switch s {
	case ChangeOld:
		return FingerprintsOf(c.From)
	case ChangeJoining:
		return FingerprintsOf(c.From, c.Joint)
	case ChangeJoined:
		return FingerprintsOf(c.Joint)
	case ChangeOpened:
		return FingerprintsOf(c.Joint, c.To)
	case ChangeDone:
		return FingerprintsOf(c.To)
	}
	return Fingerprints{}
}

// stageOf returns the stage of a store that serves the given sets.
func (c *SetChangeConfig) stageOf(sets Fingerprints) ChangeStage {
	switch sets {
	case withBehindFlag(c.From):
		return ChangeOld
	case withBehindFlag(c.To):
		return ChangeDone
	}
	if sets.stamp() != 0 && sets.Has(c.Joint) {
		return ChangeJoined
	}
	for s := ChangeNone; s <= ChangeDone; s++ {
		if c.setsAt(s) == sets {
			return s
		}
	}
	return changeForeign
}

// responses returns a response for each store. That of an unusable store is zero.
func (s *survey) responses() []SetsResponse {
	responses := make([]SetsResponse, s.cfg.Old.N())
	for i := range s.usable().All() {
		responses[i] = SetsResponse{Responded: true, Sets: s.sets[i], Retired: s.retired.Has(i)}
	}
	return responses
}

func (s *survey) groups() storeGroups { return groupStores(*s.cfg, s.responses()) }

// behind returns the stores of the new set that missed the change, because they did not respond or
// serve a foreign set.
func (s *survey) behind() Mask {
	if s.cfg.Until <= ChangeOld {
		return 0 // they still serve the old set or are no longer used
	}
	return s.unusable & s.cfg.NewStores
}

// where returns the usable stores that satisfy a condition.
func (s *survey) where(condition func(store int) bool) Mask {
	return MaskWhere(s.cfg.Old.N(), condition) &^ s.unusable
}

// inStages returns the usable stores whose stage is in the range [from, to].
func (s *survey) inStages(from, to ChangeStage) Mask {
	return s.where(func(i int) bool { return s.stages[i] >= from && s.stages[i] <= to })
}

// at returns the usable stores that are at a stage.
func (s *survey) at(stage ChangeStage) Mask { return s.inStages(stage, stage) }

// servingExactly returns the usable stores that serve exactly the given sets.
func (s *survey) servingExactly(sets Fingerprints) Mask {
	return s.where(func(i int) bool { return s.sets[i] == sets })
}

// opened reports whether an earlier SetChange opened the new set.
func (s *survey) opened() bool { return s.groups().opened(*s.cfg) }

// oldSetHasQuorum reports whether a quorum serves clients of the old set.
func (s *survey) oldSetHasQuorum() bool {
	return s.cfg.Old.Met(s.inStages(ChangeOld, ChangeJoining)) && !s.groups().oldRetired(*s.cfg)
}

// target returns the sets that a store should serve at a stage. At the last stage, they include
// the behind flag if another store missed the change.
func (s *survey) target(stage ChangeStage) Fingerprints {
	if stage == ChangeDone && s.behind() != 0 {
		return withBehindFlag(s.cfg.To)
	}
	return s.cfg.setsAt(stage)
}

// recognizeLateStores assigns ChangeOld to the stores that missed only the last stage of the previous change.
// They look foreign, because they serve that change's joint set together with our old set, but that joint
// set is recorded as retired. If such stores form a quorum, the previous change is still in progress, and
// they remain foreign.
func (s *survey) recognizeLateStores() {
	servesOldAndUnknown := s.at(changeForeign) & s.groups().old
	late := servesOldAndUnknown & s.retired
	if s.cfg.Old.Met(late) {
		return
	}
	for i := range late.All() {
		s.stages[i] = ChangeOld
	}
}

// foreignStoresConflict reports whether foreign stores indicate that this change is misconfigured or that
// another is in progress. They are harmless if they have probably missed the previous change, or if this
// change has begun and has both quorums without them.
func (s *survey) foreignStoresConflict() bool {
	foreign := s.at(changeForeign)
	oldQuorumFlagged := s.cfg.Old.Met(s.servingExactly(withBehindFlag(s.cfg.From)))
	missedPreviousChange := foreign&^s.cfg.OldStores == 0 && oldQuorumFlagged
	begun := s.inStages(ChangeJoining, ChangeDone) != 0
	dispensable := begun && s.cfg.metByBoth(s.cfg.all()&^foreign)
	return foreign != 0 && !missedPreviousChange && !dispensable
}
