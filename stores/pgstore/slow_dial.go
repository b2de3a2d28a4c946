package pgstore

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum/internal/batch"
)

// firstConn returns a connection from the pool, even if new connections hang while open ones work.
//
// A pool that dials for a request does not give it a connection that becomes idle meanwhile. A stalled
// request is therefore repeated whenever another call has left one. The earlier requests continue until the
// call's timeout, so that a pool with slow handshakes still grows.
func (s *Store) firstConn(ctx context.Context, limit time.Duration) (conn, error) {
	timeout, seen := timeLeft(ctx, limit), s.lastResponse.Load()
	requests, cancel := withDeadlineOnly(ctx)
	returned := make(chan struct{})
	defer close(returned)
	request := func(results chan<- connResult) { // exits when requests is done
		c, err := s.db.conn(requests)
		select {
		case results <- connResult{c, err}:
		case <-returned:
			if err == nil {
				c.done()
			}
		}
	}
	original, repeated := make(chan connResult), make(chan connResult)
	go request(original)
	check := time.NewTimer(batch.Stalled(timeout))
	defer check.Stop()
	for {
		select {
		case r := <-original:
			if requests.Err() != nil {
				<-ctx.Done() // it has the same deadline, and callers classify the error by it
			}
			cancel()
			return r.conn, r.err
		case r := <-repeated:
			if r.err == nil {
				time.AfterFunc(timeout, cancel)
				return r.conn, nil
			}
		case <-check.C:
			latest := s.lastResponse.Load()
			if idle, _ := s.db.stats(); idle > 0 && latest != seen {
				seen = latest
				go request(repeated)
			}
			check.Reset(max(idlePoll, timeout/checksPerTimeout))
		case <-ctx.Done():
			if _, limited := ctx.Deadline(); !limited || errors.Is(ctx.Err(), context.Canceled) {
				cancel()
			}
			r := <-original
			cancel()
			return r.conn, r.err
		}
	}
}

// checksPerTimeout limits how often a stalled request looks for an idle connection.
const checksPerTimeout = 64

// withDeadlineOnly returns a context that has the values and deadline of ctx, but is not canceled with it.
func withDeadlineOnly(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), deadline)
	}
	return context.WithCancel(context.WithoutCancel(ctx))
}
