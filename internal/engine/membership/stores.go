package membership

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file finds out how far a membership change has come. Each store reports the sets that it serves, that is, whose
// requests it accepts. A set is identified by a fingerprint, and a change has three: From for the old set, To for the new
// one, and Joint for the set in between, which needs a quorum of both.
//
// The sets alone can mislead. For example, {a, b, c} is replaced by {d, e, f}. The old stores do not respond, and the new
// ones serve only the new set. The change may be complete. But an empty store adopts the set of its first request, so a
// client may also have used them too early. A change therefore writes a retirement record once it has opened the new set,
// which says that the old one is out of use. Reading a record is itself a request, so it is sent only on behalf of a set
// that the store already serves.
//
// A reading ends as soon as the responses decide the stage, so that a hung store delays a client as little as possible.

// Server is the part of a store that this package calls directly. Its calls may block, even after
// their context is done.
type Server interface {
	lockvalue.Server
	ReadSets(ctx context.Context, r core.Request) (core.Response, error)
}

// Stores reads the state of a change from the members of its joint set.
type Stores struct {
	Servers []Server
	Request core.Request         // the MaxTTL and Limit of every request
	Change  core.SetChangeConfig // the rules and fingerprints of the old, the joint and the new set
	// OtherJoint is the other form of Change.Joint, or 0. If the two sets differ in MaxTTL, the joint fingerprint has
	// one form that covers the shorter MaxTTL and one that omits it. A change keeps the form with which it began.
	OtherJoint core.Fingerprint
	Stragglers *fanout.Stragglers
}

// valuesAs returns access to the lock values of a server, which include its retirement records, for a client of set.
func (s *Stores) valuesAs(server Server, set core.Fingerprint, bulkLimit time.Duration) lockvalue.Store {
	r := s.Request
	r.Set = set
	return lockvalue.NewStore(server, r, bulkLimit)
}

// valuesInNewSet returns the values of a store as a client of the new set sees them, or nil unless the store
// serves that set.
func (s *Stores) valuesInNewSet(ctx context.Context, store int) lockvalue.Store {
	server := s.Servers[store]
	a, err := fanout.One(ctx, s.Request.Limit, server, func(ctx context.Context) (core.Response, error) { return server.ReadSets(ctx, s.Request) })
	if err != nil || !a.Sets.Has(s.Change.To) {
		return nil
	}
	return s.valuesAs(server, s.Change.To, 0)
}

// hasRetirementRecord answers the [core.RetirementQuery] for a server that has just reported sets, in a reading that
// started at begin. A record that cannot be read counts as missing.
func (s *Stores) hasRetirementRecord(ctx context.Context, server Server, sets core.Fingerprints, begin time.Time) bool {
	query, needed := s.Change.RetirementQueryFor(sets)
	if !needed {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, s.recordDeadline(begin))
	defer cancel()
	found, _ := lockvalue.IsRetired(ctx, s.valuesAs(server, query.AsClientOf, 0), query.About)
	return found
}

// isRetiredElsewhere is like hasRetirementRecord, but asks the other stores of the old set. A store that was down at the
// end of the previous change still serves that change's joint set together with our old set, and lacks the record that
// would explain this. The other old stores may have received that record in the meantime.
func (s *Stores) isRetiredElsewhere(ctx context.Context, store int, sets core.Fingerprints, begin time.Time) bool {
	query, needed := s.Change.RetirementQueryFor(sets)
	if !needed || query.AsClientOf != s.Change.From { // a store that serves the new set must have the record itself
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, s.recordDeadline(begin))
	defer cancel()
	findRecord := func(ctx context.Context, server Server) (bool, error) {
		// A request for a value would bind an empty store to the set.
		if a, err := server.ReadSets(ctx, s.Request); err != nil || !a.Sets.Has(query.AsClientOf) {
			return false, err
		}
		return lockvalue.IsRetired(ctx, s.valuesAs(server, query.AsClientOf, 0), query.About)
	}
	found := func(replies []fanout.Reply[bool]) bool {
		return slices.ContainsFunc(replies, func(r fanout.Reply[bool]) bool { return r.Err == nil && r.Value })
	}
	return found(fanout.Enough(ctx, s.Stragglers, s.Request.Limit, s.Request.Limit/10, pick(s.Servers, s.Change.OldStores.Without(store)), findRecord, found))
}

// recordDeadline returns when to stop looking for a retirement record. The last tenth of the timeout is reserved, so that
// a reading that started at begin can still report the sets.
func (s *Stores) recordDeadline(begin time.Time) time.Time {
	return begin.Add(s.Request.Limit * 9 / 10)
}

// read queries some of the stores, until all have responded or enough returns true. The others
// count as unresponsive.
func (s Stores) read(ctx context.Context, stores core.Mask, enough func([]core.SetsResponse) bool) []core.SetsResponse {
	indexes := slices.Collect(stores.All())
	responses := func(replies []fanout.Reply[core.Response]) []core.SetsResponse {
		all := make([]core.SetsResponse, len(s.Servers))
		for n, r := range replies {
			if r.Err == nil {
				all[indexes[n]] = core.SetsResponse{Responded: true, Sets: r.Value.Sets, Retired: r.Value.Retired}
			}
		}
		return all
	}
	readOne := func(ctx context.Context, server Server) (core.Response, error) {
		begin := time.Now()
		a, err := server.ReadSets(ctx, s.Request)
		a.Retired = err == nil && s.hasRetirementRecord(ctx, server, a.Sets, begin)
		return a, err
	}
	replies := fanout.Enough(ctx, s.Stragglers, s.Request.Limit, s.Request.Limit/10, pick(s.Servers, stores), readOne, func(r []fanout.Reply[core.Response]) bool {
		return enough(responses(r))
	})
	return responses(replies)
}

// Reading is the result of reading the stage of a change.
type Reading struct {
	core.Location
	Joint core.Fingerprint // the fingerprint of the joint set
}

// locate decides where a client that is at a position belongs. Of the two forms of the joint fingerprint, it uses the one
// that more stores serve.
func (s *Stores) locate(at core.Position, responses []core.SetsResponse) Reading {
	sets := s.Change
	if s.OtherJoint != 0 && core.Serving(responses, s.OtherJoint).Len() > core.Serving(responses, sets.Joint).Len() {
		sets.Joint = s.OtherJoint
	}
	return Reading{core.Locate(sets, at, responses), sets.Joint}
}

// Read reads the stage for a client that starts at the old set. Unlike a [Follower], it always
// queries the new set, to detect that both sets are in use.
func (s *Stores) Read(ctx context.Context) Reading {
	responses := s.read(ctx, core.Full(len(s.Servers)), func(responses []core.SetsResponse) bool {
		return s.locate(core.PositionOld, responses).Conclusive() && s.Change.New.Met(responding(responses))
	})
	return s.locate(core.PositionOld, responses)
}

// poll reads the stage for a running client. The added stores are not contacted before the change
// has begun, because they may not exist yet.
func (s *Stores) poll(ctx context.Context, at core.Position) Reading {
	if at == core.PositionOld {
		oldQuorumResponded := func(responses []core.SetsResponse) bool { return s.Change.Old.Met(responding(responses)) }
		responses := s.read(ctx, s.Change.OldStores, oldQuorumResponded)
		if r := s.locate(at, responses); r.Status == core.StatusServed && r.Position == at {
			return r
		}
	}
	responses := s.read(ctx, core.Full(len(s.Servers)), func(responses []core.SetsResponse) bool {
		r := s.locate(at, responses)
		// At PositionNew, even a reading without responses is conclusive, but it takes more to see that the change is done.
		return r.Conclusive() && (at != core.PositionNew || s.Change.New.Met(responding(responses)))
	})
	return s.locate(at, responses)
}

func responding(responses []core.SetsResponse) core.Mask {
	return core.MaskOf(responses, func(r core.SetsResponse) bool { return r.Responded })
}
