package membership

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/engine/replica"
)

// This file reads the state of a change from the stores: the sets that each serves, and its retirement records. It
// decides which stores to query and when enough have responded, so that a hung or missing store delays a client
// as little as possible. A record is requested only from a store that is known to serve the request's set,
// because the request would bind an empty store to that set.

// Server is the part of a store that this package calls directly. Its calls may block, even after
// their context is done.
type Server interface {
	replica.Server
	ReadSets(ctx context.Context, r core.Request) (core.Response, error)
}

// Stores reads the state of a change from the members of its joint set.
type Stores struct {
	Servers []Server
	Request core.Request         // the MaxTTL and Limit of every request
	Change  core.SetChangeConfig // the rules and fingerprints of the old, the joint and the new set
	// OtherJoint is a second fingerprint that the joint set may have, or 0. It omits or includes the
	// shorter MaxTTL, and a change keeps the fingerprint with which it began.
	OtherJoint core.Fingerprint
	Stragglers *fanout.Stragglers
}

// valuesAs returns the values of a server, as a client of set sees them.
func (s *Stores) valuesAs(server Server, set core.Fingerprint, bulkLimit time.Duration) replica.Store {
	r := s.Request
	r.Set = set
	return replica.NewStore(server, r, bulkLimit)
}

// valuesInNewSet returns the values of a store as a client of the new set sees them, or nil unless the store
// serves that set.
func (s *Stores) valuesInNewSet(ctx context.Context, store int) replica.Store {
	server := s.Servers[store]
	a, err := fanout.One(ctx, s.Request.Limit, server, func(ctx context.Context) (core.Response, error) { return server.ReadSets(ctx, s.Request) })
	if err != nil || !a.Sets.Has(s.Change.To) {
		return nil
	}
	return s.valuesAs(server, s.Change.To, 0)
}

// readOne returns the sets that a server serves, and whether it has the retirement record that matters for them.
func (s *Stores) readOne(ctx context.Context, server Server) (core.Response, error) {
	begin := time.Now()
	a, err := server.ReadSets(ctx, s.Request)
	a.Retired = err == nil && s.hasRetirementRecord(ctx, server, a.Sets, begin)
	return a, err
}

// hasRetirementRecord reads [core.SetsResponse.Retired] for a server that serves sets, as the second part of a query
// that started at begin. A record that cannot be read counts as missing.
func (s *Stores) hasRetirementRecord(ctx context.Context, server Server, sets core.Fingerprints, begin time.Time) bool {
	query, needed := s.Change.RetirementQueryFor(sets)
	if !needed {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, s.recordDeadline(begin))
	defer cancel()
	found, _ := replica.IsRetired(ctx, s.valuesAs(server, query.AsClientOf, 0), query.About)
	return found
}

// isRetiredElsewhere reports whether a store, which lacks the record itself, serves the old set together with
// one that another old store records as retired. The store may have missed both the end of the previous
// change and its record. The query started at begin.
func (s *Stores) isRetiredElsewhere(ctx context.Context, store int, sets core.Fingerprints, begin time.Time) bool {
	query, needed := s.Change.RetirementQueryFor(sets)
	if !needed || query.AsClientOf != s.Change.From {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, s.recordDeadline(begin))
	defer cancel()
	findRecord := func(ctx context.Context, server Server) (bool, error) {
		// A request for a value would bind an empty store to the set.
		if a, err := server.ReadSets(ctx, s.Request); err != nil || !a.Sets.Has(query.AsClientOf) {
			return false, err
		}
		return replica.IsRetired(ctx, s.valuesAs(server, query.AsClientOf, 0), query.About)
	}
	found := func(replies []fanout.Reply[bool]) bool {
		return slices.ContainsFunc(replies, func(r fanout.Reply[bool]) bool { return r.Err == nil && r.Value })
	}
	return found(fanout.Until(ctx, s.Stragglers, s.Request.Limit, pick(s.Servers, s.Change.OldStores.Without(store)), findRecord, found))
}

// recordDeadline returns when to stop looking for a retirement record, so that a query that started at begin
// can still report the sets within its timeout.
func (s *Stores) recordDeadline(begin time.Time) time.Time {
	return begin.Add(s.Request.Limit * 9 / 10)
}

// read queries some of the stores, until all have responded or enough returns true. The others
// count as unresponsive.
func (s Stores) read(ctx context.Context, stores core.Mask, enough func([]core.SetsResponse) bool) []core.SetsResponse {
	var indexes []int
	var servers []Server
	for i, server := range s.Servers {
		if stores.Has(i) {
			indexes = append(indexes, i)
			servers = append(servers, server)
		}
	}
	responses := func(replies []fanout.Reply[core.Response]) []core.SetsResponse {
		all := make([]core.SetsResponse, len(s.Servers))
		for n, r := range replies {
			if r.Err == nil {
				all[indexes[n]] = core.SetsResponse{Responded: true, Sets: r.Value.Sets, Retired: r.Value.Retired}
			}
		}
		return all
	}
	replies := fanout.Until(ctx, s.Stragglers, s.Request.Limit, servers, s.readOne, func(r []fanout.Reply[core.Response]) bool {
		return enough(responses(r))
	})
	return responses(replies)
}

// Reading is the result of reading the stage of a change.
type Reading struct {
	core.Location
	Joint core.Fingerprint // the fingerprint of the joint set
}

// locate evaluates the responses for a client at a position. Of the joint set's two fingerprints, it uses the
// one that more stores serve.
func (s *Stores) locate(at core.Position, responses []core.SetsResponse) Reading {
	sets := s.Change
	if s.OtherJoint != 0 && serving(responses, s.OtherJoint).Len() > serving(responses, sets.Joint).Len() {
		sets.Joint = s.OtherJoint
	}
	return Reading{core.Follower{Position: at}.Locate(sets, responses), sets.Joint}
}

// Read reads the stage for a client that starts at the old set. Unlike a [Follower], it always
// queries the new set, to detect that both sets are in use.
func (s *Stores) Read(ctx context.Context) Reading {
	responses := s.read(ctx, core.Full(len(s.Servers)), func(responses []core.SetsResponse) bool {
		return s.locate(core.PositionOld, responses).Conclusive && s.Change.New.Met(responding(responses))
	})
	return s.locate(core.PositionOld, responses)
}

// poll reads the stage for a running client. The added stores are not contacted before the change
// has begun, because they may not exist yet.
func (s *Stores) poll(ctx context.Context, at core.Position) Reading {
	if at == core.PositionOld {
		oldQuorumResponded := func(responses []core.SetsResponse) bool { return s.Change.Old.Met(responding(responses)) }
		responses := s.read(ctx, s.Change.OldStores, oldQuorumResponded)
		if r := s.locate(at, responses); r.Conclusive && r.Status == core.StatusServed && r.Position == at {
			return r
		}
	}
	responses := s.read(ctx, core.Full(len(s.Servers)), func(responses []core.SetsResponse) bool {
		r := s.locate(at, responses)
		return r.Conclusive && (at != core.PositionNew || s.Change.New.Met(responding(responses)))
	})
	return s.locate(at, responses)
}

func responding(responses []core.SetsResponse) core.Mask {
	return where(responses, func(r core.SetsResponse) bool { return r.Responded })
}

func serving(responses []core.SetsResponse, set core.Fingerprint) core.Mask {
	return where(responses, func(r core.SetsResponse) bool { return r.Sets.Has(set) })
}

func where(responses []core.SetsResponse, f func(core.SetsResponse) bool) (stores core.Mask) {
	for i, r := range responses {
		if f(r) {
			stores = stores.With(i)
		}
	}
	return stores
}
