package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

// This file lets a request use an open connection if a new one fails or hangs. Suppose that the password has changed,
// and two releases overlap on a pool with one connection. The second dials and is rejected, which would leave its key
// locked until the TTL ends. Instead, it leaves its dial, and takes another turn once a connection is idle. A dial in
// progress continues, so that a pool with slow handshakes still grows.

// idlePoll is the interval at which a request looks for an idle connection, whose return database/sql does not signal.
const idlePoll = 5 * time.Millisecond

// errDialLeft means that a request has sent nothing, and should try an open connection.
var errDialLeft = errors.New("the request no longer waits for this connection")

// dial returns an idle or new connection, unless the request has left in the meantime.
func (s *session) dial(ctx context.Context) (*sql.Conn, func(), error) {
	s.dialing.Store(true)
	conn, done, err := s.db.Conn(ctx)
	awaited := s.dialing.Swap(false)
	if err == nil && !awaited {
		done() // returns it to the pool
		return nil, nil, errDialLeft
	}
	return conn, done, err
}

// await waits until done is closed or the caller gives up. If it leaves a stalled dial instead, it returns
// errDialLeft, and the session never sends the request. responses is s.responses at the start of the turn.
func (s *session) await(done <-chan struct{}, responses uint64) error {
	check := time.After(patience(s.caller))
	for {
		select {
		case <-done:
			return nil
		case <-s.caller.Done():
			return s.caller.Err()
		case <-check:
		}
		if s.nextTurnHasConnection(responses) {
			if left := s.dialing.Swap(false); left {
				return errDialLeft
			}
		}
		if !s.connected.Load() {
			check = time.After(idlePoll)
		}
	}
}

// nextTurnHasConnection reports whether another turn would probably get an open connection. While requests
// queue for turns, no connection stays idle, but each response frees one.
func (p *pool) nextTurnHasConnection(responses uint64) bool {
	if len(p.turns) == cap(p.turns) {
		return p.responses.Load() > responses
	}
	return p.db.Stats().Idle > 0
}

// awaitIdle reports whether a connection has become idle. It waits for those in use only while they keep responding,
// because they may hang, as in a failover. responses is p.responses at the start of the turn.
func (p *pool) awaitIdle(ctx context.Context, responses uint64) bool {
	for end := time.Now().Add(patience(ctx)); ctx.Err() == nil; time.Sleep(idlePoll) {
		inUse := p.inUse.Load() // read first, because a request responds and returns its connection before it leaves
		switch latest := p.responses.Load(); {
		case p.db.Stats().Idle > 0:
			return true
		case latest > responses:
			responses, end = latest, time.Now().Add(patience(ctx))
		case inUse == 0, time.Now().After(end):
			return false
		}
	}
	return false
}

// patience returns how long a request waits for one way to get a connection.
func patience(ctx context.Context) time.Duration {
	timeout := time.Second
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline))
	}
	return timeout / 4
}
