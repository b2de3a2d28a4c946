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
	Position Position // where the client belongs; that of its current set unless Status is StatusServed
	Status   LocationStatus
	// Conclusive reports that no missing response could show a later position. At PositionOld, it
	// therefore means that the change has not begun or was abandoned.
	Conclusive bool
	Done       bool // the client is on the new set, and the joint set is no longer served
}

// LocationStatus reports whether a reading has determined a client's position.
type LocationStatus uint8

const (
	StatusUnknown   LocationStatus = iota // too few stores responded, or they disagree on the stage
	StatusServed                          // the stores serve the set at Position
	StatusMismatch                        // they serve no set of the change, or both the old and the new one
	StatusUnrelated                       // the client's current set is not part of the change
)

// Locate decides where a client that uses the set current belongs. The responses are
// indexed like the stores of cfg.
//
// Only a move to the new set needs proof, because empty stores accept any set. A client never
// leaves the new set, because a change cannot be abandoned once that set is open.
func Locate(cfg SetChangeConfig, current Fingerprint, responses []SetsResponse) Location {
	var at Position
	switch current {
	case cfg.From:
		at = PositionOld
	case cfg.Joint:
		at = PositionJoint
	case cfg.To:
		at = PositionNew
	default:
		return Location{Status: StatusUnrelated}
	}
	g := groupStores(cfg, responses)
	oldServed := cfg.Old.Met(g.old) && !g.oldRetired(cfg)
	newServed := cfg.New.Met(g.new)
	jointServed := cfg.metByBoth(g.joint)
	undecided := g.unresponsive | g.empty // these stores may accept any set
	joinedExceptEmpty := g.joint&cfg.OldStores != 0 && cfg.metByBoth(g.joint|g.empty)
	someSetMayBeServed := cfg.Old.Met(g.old|undecided) || cfg.metByBoth(g.old|g.joint|g.new|undecided) || cfg.New.Met(g.new|undecided)
	switch {
	case at == PositionNew, g.opened(cfg) && !oldServed, jointServed && !oldServed && cfg.Bugs.has(BugFollowEarly):
		return Location{Position: PositionNew, Status: StatusServed, Conclusive: true, Done: !cfg.New.Met(g.joint | undecided)}
	case oldServed && newServed: // clients that know only one set have used empty stores
		return Location{Position: at, Status: StatusMismatch, Conclusive: true}
	case oldServed && jointServed:
		return Location{Position: PositionBridge, Status: StatusServed, Conclusive: true}
	case oldServed:
		return Location{Position: PositionOld, Status: StatusServed, Conclusive: !cfg.metByBoth(g.joint | g.unresponsive)}
	case joinedExceptEmpty:
		return Location{Position: PositionJoint, Status: StatusServed, Conclusive: true}
	case someSetMayBeServed:
		return Location{Position: at, Status: StatusUnknown}
	}
	return Location{Position: at, Status: StatusMismatch, Conclusive: true}
}

// storeGroups groups the stores by their responses. A store that serves a set together with the joint
// set of another change counts for that set, because the other change may have begun since.
type storeGroups struct {
	old, joint, new     Mask // the stores that serve each set
	empty, unresponsive Mask // the stores that serve no set, and those that did not respond
	recorded            Mask // the stores that serve the new set and record that the old one is retired
}

func groupStores(cfg SetChangeConfig, responses []SetsResponse) (g storeGroups) {
	for i, r := range responses {
		add := func(stores *Mask, condition bool) {
			if condition {
				*stores = stores.With(i)
			}
		}
		add(&g.unresponsive, !r.Responded)
		add(&g.empty, r.Responded && r.Sets.IsEmpty())
		add(&g.old, r.Responded && r.Sets.Has(cfg.From))
		add(&g.joint, r.Responded && r.Sets.Has(cfg.Joint))
		add(&g.new, r.Responded && r.Sets.Has(cfg.To))
		add(&g.recorded, r.Responded && r.Sets.Has(cfg.To) && r.Retired)
	}
	return g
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

// Follower tracks the position of a client. It starts at Position.
type Follower struct {
	Position Position
	Done     bool // the change is complete, so the stage need not be read again
}

// Locate is [Locate] for the follower's current set.
func (f Follower) Locate(cfg SetChangeConfig, responses []SetsResponse) Location {
	current := cfg.Joint
	switch f.Position {
	case PositionOld:
		current = cfg.From
	case PositionNew:
		current = cfg.To
	}
	return Locate(cfg, current, responses)
}

// Observe moves the follower to a location. It ignores inconclusive readings.
func (f *Follower) Observe(l Location) {
	if l.Status == StatusServed {
		f.Position, f.Done = l.Position, l.Done
	}
}
