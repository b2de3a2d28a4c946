package consulstore

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
)

// Consul expires only sessions, so every vote is a key that its own session holds, and a renewal of the vote renews
// that session. Creating a session costs a Raft write, so a client reuses them: after it releases lock A, the same
// session can hold its vote for lock B. That is safe only if no delayed transaction can still lock another key with
// it.

// session is a Consul session that this client created, as of its last renewal. It is immutable,
// because several calls may read it. At any time it serves one attempt of one owner on one key;
// otherwise the delayed end of an older attempt could remove the vote of a newer one.
type session struct {
	id      string
	ttl     time.Duration
	renewed clock.Instant // taken before the request that created or renewed it was sent
	// lossesSeen is that of the checkpoint at creation. A restore may bring back votes that the
	// session used to hold, so it is not reused afterward: renewing it would keep them alive.
	lossesSeen int
}

// lockDelay is how long Consul blocks a key after the session that held it has ended. The value is
// irrelevant, because no session locks another session's key, but the server would treat 0 as 15
// s.
const lockDelay = time.Millisecond

// padding returns how much longer than ttl a session lasts: at most 1%, and at most half a
// second. For that long after a renewal, the session can hold a new vote without another
// renewal. Renewals cannot be batched, so they would otherwise dominate the cost of short locks.
func padding(ttl time.Duration) time.Duration {
	return min(ttl/100, 500*time.Millisecond, sessionMax-ttl).Truncate(100 * time.Millisecond)
}

// create creates a session whose keys are deleted when it expires. It has no health checks, which
// could end it before its TTL.
func (s *Store) create(ctx context.Context, ttl time.Duration) (_ *session, err error) {
	made := &session{ttl: ttl, renewed: s.clock.Now(), lossesSeen: s.history.checkpoint().lossesSeen}
	made.id, err = s.createSession(ctx, api.SessionEntry{
		Name: "quorum " + s.remote.Member.Name, TTL: (ttl + padding(ttl)).String(), Behavior: api.SessionBehaviorDelete, LockDelay: lockDelay,
	})
	if err != nil {
		return nil, err
	}
	return made, nil
}

// renew renews a session. It returns nil if the session no longer exists.
//
// A renewal is not linearizable: a deposed leader may still acknowledge it. That is safe for a
// session that is [Store.fresh]. The next leader keeps the session for twice its TTL from its
// election or from the last renewal that it saw, and one lost renewal extends a vote to less than
// that. [Store.Extend] also needs a consistent read, which a deposed leader cannot serve.
func (s *Store) renew(ctx context.Context, of *session) (*session, error) {
	at := s.clock.Now()
	var entries []struct{}
	err := s.doIn(ctx, s.sessionSlots, func() error {
		// Unlike Session.Renew, a raw request reports the reason for a failure.
		_, err := s.client.Raw().Write("/v1/session/renew/"+of.id, nil, &entries, s.writeOptions(ctx))
		if status, ok := errors.AsType[api.StatusError](err); ok && status.Code == http.StatusNotFound {
			return nil
		}
		return err
	})
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	renewed := *of
	renewed.renewed = at
	return &renewed, nil
}

// fresh reports whether a session can safely be renewed, which is the case for one TTL after its
// last renewal. After twice the TTL, the server issues an internal request to destroy the session.
// A renewal that arrives before that request is applied succeeds, but does not cancel it. The vote
// of a session that is not fresh therefore moves to a new session.
func (s *Store) fresh(of *session) bool { return s.clock.Now().Sub(of.renewed) < of.ttl }

// spareSessions holds sessions that lock no key and appear in no transaction that may still be
// applied. Renewing one, unlike creating a session, needs no Raft write.
type spareSessions struct {
	mu   sync.Mutex
	free []*session // most recently used last
}

// maxSpares bounds the spare sessions; the others expire. It matches the default of
// [quorum.InFlight], so that a busy client does not keep creating sessions.
const maxSpares = 256

func (s *Store) keepSpare(of *session) {
	if of == nil {
		return
	}
	s.spares.mu.Lock()
	defer s.spares.mu.Unlock()
	if len(s.spares.free) == maxSpares {
		s.spares.free = slices.Delete(s.spares.free, 0, 1)
	}
	s.spares.free = append(s.spares.free, of)
}

// takeSpare returns the most recently used spare session with exactly this TTL, or nil.
func (s *Store) takeSpare(ttl time.Duration) *session {
	now, lossesSeen := s.clock.Now(), s.history.checkpoint().lossesSeen
	s.spares.mu.Lock()
	defer s.spares.mu.Unlock()
	s.spares.free = slices.DeleteFunc(s.spares.free, func(of *session) bool {
		return now.Sub(of.renewed) >= of.ttl || of.lossesSeen != lossesSeen
	})
	for i, of := range slices.Backward(s.spares.free) {
		if of.ttl == ttl {
			s.spares.free = slices.Delete(s.spares.free, i, i+1)
			return of
		}
	}
	return nil
}

// covers reports whether a session lasts for its whole TTL from now. A tenth of the padding allows for clock drift.
func (s *Store) covers(of *session) bool {
	return s.clock.Now().Sub(of.renewed) < padding(of.ttl)*9/10
}

// reserveSpare takes a spare session for the owner's vote, if there is one. It leaves the renewal to
// [call.startRenewal].
func (c *call) reserveSpare() {
	c.unused = c.takeSpare(c.Request.TTL)
	if c.unused != nil && !c.covers(c.unused) {
		c.unrenewed = c.unused
	}
}

// startRenewal renews the session of the plan's vote if that is still due, concurrently with the transaction.
// The caller must call wait, which reports whether the vote would last for its TTL. The order of the two
// requests is irrelevant: a session that has ended can neither lock a key nor be renewed.
func (c *call) startRenewal(ctx context.Context, p *plan) (wait func() (lasts bool)) {
	due := p.own
	if due == nil || due != c.unrenewed {
		return func() bool { return true }
	}
	result := make(chan *session, 1)
	go func() { // ends with its request, which wait waits for
		renewed, _ := c.renew(ctx, due) // after an error, the call continues with another session
		result <- renewed
	}()
	return func() bool {
		p.own = <-result
		if c.unused == due { // otherwise the transaction has found that it was destroyed
			c.unused = p.own
		}
		return p.own != nil
	}
}

// obtain returns a spare or new session that lasts for at least ttl from now.
func (s *Store) obtain(ctx context.Context, ttl time.Duration) (*session, error) {
	if of := s.takeSpare(ttl); of != nil {
		if s.covers(of) {
			return of, nil
		}
		renewed, err := s.renew(ctx, of)
		if renewed != nil || err != nil {
			return renewed, err
		}
	}
	return s.create(ctx, ttl)
}

// renewSpare renews the most recently used spare session, so that the waiter that is next in line
// need not do so during its turn. On failure, that waiter creates a session.
func (s *Store) renewSpare(ctx context.Context) {
	var ttl time.Duration
	s.spares.mu.Lock()
	if n := len(s.spares.free); n > 0 {
		ttl = s.spares.free[n-1].ttl
	}
	s.spares.mu.Unlock()
	if padding(ttl) == 0 {
		return
	}
	of := s.takeSpare(ttl)
	if of != nil && s.clock.Now().Sub(of.renewed) > padding(ttl)/2 {
		ctx, cancel := context.WithTimeout(ctx, queryGrace)
		defer cancel()
		of, _ = s.renew(ctx, of)
	}
	s.keepSpare(of)
}

// ownVote is a vote of this client. It includes the last known state of the lock, so that a
// release need not read first.
type ownVote struct {
	session *session
	snap    *snapshot
	seen    clock.Instant // when snap was current
}

// ownVotes caches this client's votes. After a cache miss, a release must read and a renewal
// moves the vote to a new session.
type ownVotes struct {
	mu      sync.Mutex
	all     map[voteID]ownVote
	pruneAt int // the size at which expired entries are removed
}

type voteID struct {
	key   string
	owner quorum.Owner
}

func (s *Store) ownVote(key string, owner quorum.Owner) (ownVote, bool) {
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	v, ok := s.own.all[voteID{key, owner}]
	return v, ok
}

// holds reports whether this client has a vote on the key.
func (s *Store) holds(key string) bool {
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	for id := range s.own.all {
		if id.key == key {
			return true
		}
	}
	return false
}

func (s *Store) setOwnVote(key string, owner quorum.Owner, v ownVote) {
	own := &s.own
	own.mu.Lock()
	defer own.mu.Unlock()
	if own.all == nil {
		own.all = map[voteID]ownVote{}
	}
	own.all[voteID{key, owner}] = v
	if len(own.all) <= max(own.pruneAt, 64) {
		return
	}
	maps.DeleteFunc(own.all, func(_ voteID, v ownVote) bool { return !s.fresh(v.session) })
	own.pruneAt = 2 * len(own.all)
}

// forget removes a vote from the cache and returns it.
func (s *Store) forget(key string, owner quorum.Owner) (ownVote, bool) {
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	v, ok := s.own.all[voteID{key, owner}]
	delete(s.own.all, voteID{key, owner})
	return v, ok
}
