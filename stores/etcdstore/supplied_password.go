package etcdstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/storekit/credentials"
)

// A client with a password that was passed to [New] logs in by itself, once for every request whose auth token is
// rejected. etcd's default tokens expire when they are unused, so 100 concurrent requests after a quiet night would cause
// 100 logins, which take the server five seconds of CPU time. After an idle period, the first request therefore goes alone,
// and the others use the token that it has obtained.

// tokenIdleAfter is well below etcd's default --auth-token-ttl of five minutes.
const tokenIdleAfter = time.Minute

// passwordGate holds back the requests of such a client. A nil gate holds back none.
type passwordGate struct {
	pause credentials.Pause

	mu     sync.Mutex
	served time.Time     // the wall-clock time of the last success; zero at first and after a rejected login
	first  chan struct{} // closed when the request that goes alone has ended; nil if there is none
}

// pass calls send, unless a login has just been rejected. It waits for at most one other request, and for at most half of
// its own time, so a request that hangs cannot starve the others.
func (g *passwordGate) pass(ctx context.Context, send func() error) error {
	if g == nil {
		return send()
	}
	first, isFirst := g.enter()
	switch {
	case isFirst:
		defer g.endFirst()
	case first != nil:
		patience := defaultLimit / 2
		if deadline, bounded := ctx.Deadline(); bounded {
			patience = min(patience, time.Until(deadline)/2)
		}
		waiting, stop := context.WithTimeout(ctx, patience)
		_ = delay.UntilClosed(waiting, first) // the request is sent in either case
		stop()
	}
	if err := g.pause.Begin(""); err != nil { // the credentials cannot change
		return err
	}
	err := send()
	g.note(err)
	return err
}

// enter returns the end of the request that goes alone, or nil if the token is probably valid.
func (g *passwordGate) enter() (first <-chan struct{}, isFirst bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.served) < tokenIdleAfter {
		return nil, false
	}
	if isFirst = g.first == nil; isFirst {
		g.first = make(chan struct{})
	}
	return g.first, isFirst
}

func (g *passwordGate) endFirst() {
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.first)
	g.first = nil
}

// note records the result of a request.
func (g *passwordGate) note(err error) {
	g.pause.End(rpctypes.ErrAuthFailed, errors.Is(err, rpctypes.ErrAuthFailed))
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case err == nil:
		g.served = time.Now().Round(0) // the monotonic clock stops while the machine is suspended
	case errors.Is(err, rpctypes.ErrAuthFailed):
		g.served = time.Time{}
	}
}
