package recovery

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file updates stores that have missed a membership change. For example, a store is down during the change, and
// returns with the old set, so it rejects all current clients. Such a rejection starts a run in the background. The run
// reads which sets the stores serve, looks for retirement records, which name the sets that are out of use, and sends the
// updates that [core.CatchUp] finds safe. A store that has missed the end of a change is readmitted through a quarantine,
// because an outdated client may have recovered it from data loss unsafely.

// CatchUp updates stores that missed a membership change, as determined by [core.CatchUp].
type CatchUp struct {
	Client *Client
	Change *core.SetChangeConfig // nil unless the client uses a joint set
	// IsRetired reports whether a leaf, which serves the client's set, records that set is retired.
	IsRetired func(ctx context.Context, leaf int, set core.Fingerprint) bool

	mu      sync.Mutex
	closed  bool
	cancel  context.CancelFunc // cancels the current run; nil if there is none
	startAt clock.Instant      // when the next run may start
}

// catchUpEvery is the minimum interval between runs. Most mismatches are caused by a misconfigured
// client and not by a lagging store.
const catchUpEvery = 5 * time.Second

// Start begins a run in the background, unless one is in progress or started recently. Call it when
// a store rejects a request with a configuration mismatch.
func (s *CatchUp) Start() {
	now := s.Client.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	due := s.cancel == nil && now >= s.startAt
	if s.closed || !due || len(s.Client.Stores) > core.MaxMembers {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel, s.startAt = cancel, now.Add(catchUpEvery)
	go func() { // ends after a few calls to each store, or with Close
		s.Run(ctx)
		cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cancel = nil
	}()
}

// Close cancels the background run and prevents further ones.
func (s *CatchUp) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.cancel != nil {
		s.cancel()
	}
}

// Run makes stores that missed a membership change serve the current set.
func (s *CatchUp) Run(ctx context.Context) {
	c, leaves := s.Client, s.Client.Stores
	isQuorum := func(votes core.Mask) bool { return c.Set.IsQuorum(votes.Has) }
	before := c.ServedSets(ctx, leaves)
	for range 3 { // update the lagging stores, then clear the behind flag on the others
		now := c.ServedSets(ctx, leaves)
		foreign := core.ForeignStores(isQuorum, c.Request.Set, s.Change, now)
		retired := s.servingRetiredSet(ctx, now, foreign)
		updates := core.CatchUp(isQuorum, c.Request.Set, c.OldFingerprint, before, now, retired)
		var lagging []Store
		todo := map[string]*core.ServeRequest{}
		for i := range updates {
			if !updates[i].To.IsEmpty() {
				lagging = append(lagging, leaves[i])
				todo[leaves[i].Name()] = &updates[i]
			}
		}
		if len(lagging) == 0 || ctx.Err() != nil {
			return
		}
		fanout.All(ctx, readmitRequests*c.Request.Limit, lagging, func(ctx context.Context, m Store) (struct{}, error) {
			update := todo[m.Name()] // the next read reveals a failure
			if update.To.Has(core.Readmitting(c.Request.Set)) {
				return struct{}{}, c.Readmit(ctx, m, update.From)
			}
			return struct{}{}, m.Serve(ctx, c.Request, update)
		})
		before = now
	}
}

// readmitRequests is the number of requests that Readmit sends.
const readmitRequests = 4

// Readmit quarantines a store that serves outdated sets, and makes it serve the client's set; see
// [core.Readmitting].
func (c *Client) Readmit(ctx context.Context, s Store, outdated core.Fingerprints) error {
	r := c.Request
	r.Set = core.Readmitting(r.Set)
	readmitting := core.FingerprintsOf(r.Set)
	if outdated == readmitting { // an earlier readmission was interrupted
		outdated = core.FingerprintsOf(c.Request.Set) // a sharded store may have applied the last step in part
	}
	_, err := fanout.One(ctx, readmitRequests*r.Limit, s, func(ctx context.Context) (a core.Response, err error) {
		if err = s.Serve(ctx, r, &core.ServeRequest{From: outdated, To: readmitting}); err == nil {
			a, err = s.ReadStep(ctx, r)
		}
		if err == nil {
			err = s.Raise(ctx, r, core.StartQuarantine(a.Step.Quarantine))
		}
		if err == nil {
			err = s.Serve(ctx, r, &core.ServeRequest{From: readmitting, To: core.FingerprintsOf(c.Request.Set)})
		}
		return a, err
	})
	return err
}

// servingRetiredSet returns those of the foreign stores that serve a retired set, or whose readmission was
// interrupted. A store of an unrelated deployment is never among them, because only the records of stores
// that serve the client's set count.
func (s *CatchUp) servingRetiredSet(ctx context.Context, responses []core.SetsResponse, foreign core.Mask) (stores core.Mask) {
	own := s.Client.Request.Set
	isRetired := func(set core.Fingerprint) bool {
		keys := core.RetirementKeys(set)
		for leaf, r := range responses {
			if r.Sets.Has(own) && slices.ContainsFunc(keys, func(key core.Fingerprint) bool { return s.IsRetired(ctx, leaf, key) }) {
				return true
			}
		}
		return false
	}
	for i, r := range responses {
		interrupted := r.Sets.Has(core.Readmitting(own))
		if foreign.Has(i) && (interrupted || slices.ContainsFunc(r.Sets.All(), isRetired)) {
			stores = stores.With(i)
		}
	}
	return stores
}

// ServedSets returns the sets that each store serves.
func (c *Client) ServedSets(ctx context.Context, leaves []Store) []core.SetsResponse {
	replies := fanout.All(ctx, c.Request.Limit, leaves, func(ctx context.Context, m Store) (core.Fingerprints, error) {
		a, err := m.ReadSets(ctx, c.Request)
		return a.Sets, err
	})
	responses := make([]core.SetsResponse, len(leaves))
	for i, a := range replies {
		responses[i] = core.SetsResponse{Responded: a.Err == nil, Sets: a.Value}
	}
	return responses
}
