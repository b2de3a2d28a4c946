package core

// This file decides which set of stores a client should use during a membership change: the old one, the new one, or the
// joint set, which needs a quorum of both. The client reads which sets each store serves, that is, whose requests it
// accepts. For example, if a quorum of each set serves only the joint set, the client belongs there.
//
// A wrong choice of the old or the joint set only gets requests rejected. Using the new set too early could give a lock
// two holders, so that choice needs proof that a [SetChange] has opened the new set to clients.

// Position is the place of a client or a lease in a membership change.
type Position uint8

const (
	PositionOld    Position = iota // uses the old set
	PositionBridge                 // renews with the old set while it collects votes from the added stores
	PositionJoint                  // uses the joint set
	PositionNew                    // uses the new set
)

// ForAcquisition returns the position at which a client at p starts new acquisitions. They have no
// votes to preserve, so they skip the bridge.
func (p Position) ForAcquisition() Position {
	if p == PositionBridge {
		return PositionJoint
	}
	return p
}

// Location is the conclusion that a client draws from one reading of the stores.
type Location struct {
	Position Position // where the client belongs; that of its current set unless the location is Served
	Status   LocationStatus
}

// LocationStatus says how much a reading has shown.
type LocationStatus uint8

const (
	StatusUnknown   LocationStatus = iota // too few stores responded, or they disagree on the stage
	StatusMismatch                        // they serve no set of the change, or both the old and the new one
	StatusTentative                       // they serve the old set, but missing responses may hide that the change has begun
	StatusServed                          // they serve the set at Position
	StatusDone                            // they serve the new set, and no longer the joint one
)

// Served reports whether the stores serve the set at Position.
func (l Location) Served() bool { return l.Status != StatusUnknown && l.Status != StatusMismatch }

// Conclusive reports whether no missing response could show a later position. At PositionOld, it
// therefore means that the change has not begun or was abandoned.
func (l Location) Conclusive() bool { return l.Status != StatusUnknown && l.Status != StatusTentative }

// Done reports whether the change is complete, so that the stage need not be read again.
func (l Location) Done() bool { return l.Status == StatusDone }

// Locate decides where a client at a position belongs. The responses are indexed like the stores of cfg.
//
// Only a move to the new set needs proof, because empty stores accept any set. A client never
// leaves the new set, because a change cannot be abandoned once that set is open.
func Locate(cfg SetChangeConfig, at Position, responses []SetsResponse) Location {
	at = at.ForAcquisition() // a client on the bridge uses the joint set
	g := groupStores(cfg, responses)
	oldServed := cfg.Old.Met(g.old) && !g.oldRetired(cfg)
	newServed := cfg.New.Met(g.new)
	jointServed := cfg.metByBoth(g.joint)
	undecided := g.unresponsive | g.empty // these stores may accept any set
	joinedExceptEmpty := g.joint&cfg.OldStores != 0 && cfg.metByBoth(g.joint|g.empty)
	someSetMayBeServed := cfg.Old.Met(g.old|undecided) || cfg.metByBoth(g.old|g.joint|g.new|undecided) || cfg.New.Met(g.new|undecided)
	switch {
	case at == PositionNew, g.opened(cfg) && !oldServed, jointServed && !oldServed && cfg.Bugs.has(BugFollowEarly):
		if cfg.New.Met(g.joint | undecided) { // the joint set may still be served
			return Location{PositionNew, StatusServed}
		}
		return Location{PositionNew, StatusDone}
	case oldServed && newServed: // clients that know only one set have used empty stores
		return Location{at, StatusMismatch}
	case oldServed && jointServed:
		return Location{PositionBridge, StatusServed}
	case oldServed && cfg.metByBoth(g.joint|g.unresponsive):
		return Location{PositionOld, StatusTentative}
	case oldServed:
		return Location{PositionOld, StatusServed}
	case joinedExceptEmpty:
		return Location{PositionJoint, StatusServed}
	case someSetMayBeServed:
		return Location{at, StatusUnknown}
	}
	return Location{at, StatusMismatch}
}

// storeGroups groups the stores by their responses. A store that serves a set together with the joint
// set of another change counts for that set, because the other change may have begun since.
type storeGroups struct {
	old, joint, new     Mask // the stores that serve each set
	empty, unresponsive Mask // the stores that serve no set, and those that did not respond
	recorded            Mask // the stores that serve the new set and record that the old one is retired
}

func groupStores(cfg SetChangeConfig, responses []SetsResponse) storeGroups {
	return storeGroups{
		old:          Serving(responses, cfg.From),
		joint:        Serving(responses, cfg.Joint),
		new:          Serving(responses, cfg.To),
		empty:        MaskOf(responses, func(r SetsResponse) bool { return r.Responded && r.Sets.IsEmpty() }),
		unresponsive: MaskOf(responses, func(r SetsResponse) bool { return !r.Responded }),
		recorded:     MaskOf(responses, func(r SetsResponse) bool { return r.Responded && r.Sets.Has(cfg.To) && r.Retired }),
	}
}

// Serving returns the stores that have responded and serve a set.
func Serving(responses []SetsResponse, set Fingerprint) Mask {
	return MaskOf(responses, func(r SetsResponse) bool { return r.Responded && r.Sets.Has(set) })
}

// opened reports whether a [SetChange] has opened the new set, after waiting for old leases and
// raising the new stores. A quorum must serve that set, because single stores may be left over from
// an abandoned change. A client that started too early may also have bound a quorum of empty stores
// to it, so one of these facts must hold as well:
//
//   - The quorum also serves the joint set, which only a SetChange causes.
//   - A quorum of the old stores has left the old set.
//   - One of the stores has the record that a SetChange writes once the new set is open. This
//     proof remains after the old stores have been shut down.
func (g storeGroups) opened(cfg SetChangeConfig) bool {
	proven := cfg.New.Met(g.new&g.joint) || cfg.Old.Met((g.joint|g.new)&^g.old) || g.recorded != 0
	return cfg.New.Met(g.new) && proven
}

// oldRetired reports whether a quorum of the new set records that the old one is retired. Stores that
// still serve the old set have then missed the change or lost their data.
func (g storeGroups) oldRetired(cfg SetChangeConfig) bool { return cfg.New.Met(g.recorded) }

// Follower tracks the location of a client.
type Follower struct{ Location }

// Observe moves the follower to the result of a reading, unless that shows no set as served.
func (f *Follower) Observe(l Location) {
	if l.Served() {
		f.Location = l
	}
}
