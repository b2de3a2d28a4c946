package membership

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/engine/replica"
)

// Server is the part of a store that this package calls directly. Its calls may block, even after
// their context is done.
type Server interface {
	replica.Server
	ReadSets(ctx context.Context, r core.Request) (core.Response, error)
}

// Stores reads the state of a change from the members of its joint set.
type Stores struct {
	Servers []Server
	Request core.Request // the MaxTTL and Limit of every request
	Sets    core.SetChangeConfig
	// OtherJoint is a second fingerprint that the joint set may have, or 0. Earlier releases omit the
	// shorter MaxTTL from it, and a change keeps the fingerprint with which it began.
	OtherJoint uint64
	Stragglers *fanout.Stragglers
}

// values returns the values of a server, as a client of set sees them.
func (s *Stores) values(server Server, set uint64, bulkLimit time.Duration) replica.Store {
	r := s.Request
	r.Set = set
	return replica.NewStore(server, r, bulkLimit)
}

// inNewSet returns the values of a store as a client of the new set sees them, or nil unless the store
// serves that set.
func (s *Stores) inNewSet(ctx context.Context, store int) replica.Store {
	server := s.Servers[store]
	a, err := fanout.One(ctx, s.Request.Limit, server, func(ctx context.Context) (core.Response, error) { return server.ReadSets(ctx, s.Request) })
	if err != nil || !a.Sets.Has(s.Sets.To) {
		return nil
	}
	return s.values(server, s.Sets.To, 0)
}

// query returns the sets that a server serves, and whether it has the record that matters for them.
func (s *Stores) query(ctx context.Context, server Server) (core.Response, error) {
	begin := time.Now()
	a, err := server.ReadSets(ctx, s.Request)
	a.Retired = err == nil && s.hasRecord(ctx, server, a.Sets, begin)
	return a, err
}

// hasRecord reads [core.Member.Retired] for a server that serves sets, as the second part of a query
// that started at begin. A record that cannot be read counts as missing.
func (s *Stores) hasRecord(ctx context.Context, server Server, sets core.Sets, begin time.Time) bool {
	retired, set, matters := s.Sets.RetiredSet(sets)
	if !matters {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, s.recordDeadline(begin))
	defer cancel()
	found, _ := replica.IsRetired(ctx, s.values(server, set, 0), retired)
	return found
}

// isLeftover reports whether a store, which lacks the record itself, serves the old set together with
// one that another old store records as retired. The store may have missed both the end of the previous
// change and its record. The query started at begin.
func (s *Stores) isLeftover(ctx context.Context, store int, sets core.Sets, begin time.Time) bool {
	retired, set, matters := s.Sets.RetiredSet(sets)
	if !matters || set != s.Sets.From {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, s.recordDeadline(begin))
	defer cancel()
	hasRecord := func(ctx context.Context, server Server) (bool, error) {
		// A request for a value would bind an empty store to the set.
		if a, err := server.ReadSets(ctx, s.Request); err != nil || !a.Sets.Has(set) {
			return false, err
		}
		return replica.IsRetired(ctx, s.values(server, set, 0), retired)
	}
	found := func(replies []fanout.Reply[bool]) bool {
		return slices.ContainsFunc(replies, func(r fanout.Reply[bool]) bool { return r.Err == nil && r.Value })
	}
	return found(fanout.Until(ctx, s.Stragglers, s.Request.Limit, pick(s.Servers, s.Sets.OldStores.Without(store)), hasRecord, found))
}

// recordDeadline leaves a query that started at begin the time to report the sets.
func (s *Stores) recordDeadline(begin time.Time) time.Time {
	return begin.Add(s.Request.Limit * 9 / 10)
}

// read queries some of the stores, until all have responded or enough returns true. The others
// count as unresponsive.
func (s Stores) read(ctx context.Context, stores core.Set, enough func([]core.Member) bool) []core.Member {
	var indexes []int
	var servers []Server
	for i, server := range s.Servers {
		if stores.Has(i) {
			indexes = append(indexes, i)
			servers = append(servers, server)
		}
	}
	members := func(replies []fanout.Reply[core.Response]) []core.Member {
		all := make([]core.Member, len(s.Servers))
		for n, r := range replies {
			if r.Err == nil {
				all[indexes[n]] = core.Member{Responded: true, Sets: r.Value.Sets, Retired: r.Value.Retired}
			}
		}
		return all
	}
	replies := fanout.Until(ctx, s.Stragglers, s.Request.Limit, servers, s.query, func(r []fanout.Reply[core.Response]) bool {
		return enough(members(r))
	})
	return members(replies)
}

// Reading is the result of reading the stage of a change.
type Reading struct {
	core.Location
	Joint uint64 // the fingerprint of the joint set
}

// locate evaluates the responses for a client at a position.
func (s *Stores) locate(at core.Position, members []core.Member) Reading {
	sets := s.Sets
	if s.OtherJoint != 0 && configuredFor(members, s.OtherJoint).Len() > configuredFor(members, sets.Joint).Len() {
		sets.Joint = s.OtherJoint
	}
	return Reading{core.Follower{Position: at}.Locate(sets, members), sets.Joint}
}

// Read reads the stage for a client that starts at the old set. Unlike a [Follower], it always
// queries the new set, to detect that both sets are in use.
func (s *Stores) Read(ctx context.Context) Reading {
	members := s.read(ctx, core.Full(len(s.Servers)), func(members []core.Member) bool {
		return s.locate(core.PositionOld, members).Settled && s.Sets.New.Met(responding(members))
	})
	return s.locate(core.PositionOld, members)
}

// poll reads the stage for a running client. The added stores are not contacted before the change
// has begun, because they may not exist yet.
func (s *Stores) poll(ctx context.Context, at core.Position) Reading {
	if at == core.PositionOld {
		members := s.read(ctx, s.Sets.OldStores, func(members []core.Member) bool { return s.Sets.Old.Met(responding(members)) })
		if r := s.locate(at, members); r.Settled && r.Status == core.StatusServed && r.Position == at {
			return r
		}
	}
	members := s.read(ctx, core.Full(len(s.Servers)), func(members []core.Member) bool {
		r := s.locate(at, members)
		return r.Settled && (at != core.PositionNew || s.Sets.New.Met(responding(members)))
	})
	return s.locate(at, members)
}

func responding(members []core.Member) core.Set {
	return where(members, func(m core.Member) bool { return m.Responded })
}

func configuredFor(members []core.Member, set uint64) core.Set {
	return where(members, func(m core.Member) bool { return m.Sets.Has(set) })
}

func where(members []core.Member, f func(core.Member) bool) (stores core.Set) {
	for i, m := range members {
		if f(m) {
			stores = stores.With(i)
		}
	}
	return stores
}
