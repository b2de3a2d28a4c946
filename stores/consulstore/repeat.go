package consulstore

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/url"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// An agent that loses its server fails the requests in flight and moves on to the next server, but
// repeats only reads. A call therefore starts over after such a failure, or after losing its connection
// to the agent. It does not send a copy of a slow request, because the agent would use the same server.
//
// For example, the leader applies a release and fails before it responds. The repeated release finds no vote, and
// without the rules below, the call would report that the lock had been lost.
//
// The transaction that failed is a stray: it may have been applied, or may still be. It compares the
// index of what it changes, and the model treats a request that has been executed as a duplicate.
// Three cases need more:
//
//   - An acquisition may compare only that a queue or a slot of the inbox is absent, which can hold
//     again later. The owner's release therefore writes a tombstone, as after an unknown outcome.
//   - A release finds that the vote is gone; see [call.explainRejection].
//   - A raise finds that its quarantine has ended, and reports the unknown outcome.

const (
	// maxTries allows for an agent that tries both other servers of a cluster of three.
	maxTries = 3
	// retryPause lets the agent notice that a server or the leader has changed.
	retryPause = 25 * time.Millisecond
)

// interruptedError is the error of a request that another server or agent might serve.
type interruptedError struct{ error }

func (e interruptedError) Unwrap() error { return e.error }

// connectionLost reports whether a request may have been sent, but got no complete response. net/http
// has no exported errors for a closed idle connection or a reset HTTP/2 stream.
func connectionLost(err error) bool {
	if _, noEffect := explain(err); noEffect {
		return false
	}
	return errors.As(err, new(*url.Error)) || errors.As(err, new(*net.OpError)) || errors.Is(err, io.ErrUnexpectedEOF)
}

// repeatInterrupted calls try until it returns without being interrupted, at most maxTries times.
func repeatInterrupted(ctx context.Context, try func() error) error {
	for n := 1; ; n++ {
		err := try()
		if n == maxTries || !errors.As(err, new(interruptedError)) || !delay.Sleep(ctx, retryPause) {
			return err
		}
	}
}

// noteStray records that the transaction of p failed with err and has an unknown outcome.
func (c *call) noteStray(p *plan, err error) {
	c.MayHaveEffect = true
	switch vote := p.before.vote(c.Request.Owner.Hex()); {
	case !errors.As(err, new(interruptedError)): // the call fails, so its caller knows
	case c.Verb == request.Acquire:
		c.strays.add(c.Request)
	case c.Verb == request.Raise:
		c.strayErr = err
	case c.Verb == request.Release && vote != nil:
		c.strayErr, c.wasReader = err, vote.Shared
	}
}

// explainRejection returns the error of a call whose final decision gave err, taking into account
// that a stray may have caused a rejection.
func (c *call) explainRejection(err error) error {
	refused, ok := errors.AsType[*quorum.RefusedError](err)
	if !ok {
		return err
	}
	voteIsGone := refused.Outcome == quorum.OutcomeNotHeld && !refused.Forced
	knownToHaveExpired := c.sawExpiry && !c.wasReader
	switch {
	case c.strayErr != nil && c.Verb == request.Raise:
		return c.strayErr
	case c.strayErr != nil && voteIsGone && !knownToHaveExpired:
		return nil // the vote is gone, and neither a takeover nor an expiry explains that
	case c.Verb == request.Acquire && c.strays.has(c.Request):
		refused.Clean = false // makes the owner release
	}
	return err
}

// strayOwners holds the owners whose acquisition has a stray. The zero value is ready to use.
type strayOwners struct {
	mu    sync.Mutex
	until map[strayID]time.Time
}

type strayID struct {
	key   string
	owner core.ID
}

// add remembers the owner of r for as long as the session of its stray can last.
func (s *strayOwners) add(r *quorum.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.until == nil {
		s.until = map[strayID]time.Time{}
	}
	maps.DeleteFunc(s.until, func(_ strayID, until time.Time) bool { return now.After(until) })
	s.until[strayID{r.Key, core.ID(r.Owner.ID)}] = now.Add(2*r.MaxTTL + r.Limit)
}

func (s *strayOwners) has(r *quorum.Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.until[strayID{r.Key, core.ID(r.Owner.ID)}]
	return ok
}
