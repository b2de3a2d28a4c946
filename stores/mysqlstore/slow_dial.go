package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/quorumlock/quorum/internal/batch"
)

// database/sql does not give a request that dials a connection that becomes idle meanwhile, and new connections
// can hang while open ones work. A stalled request therefore leaves its dial, and takes another turn. The dial
// continues, so that a pool with slow handshakes still grows.

// idlePoll is the interval at which a stalled request looks for an idle connection.
const idlePoll = 15 * time.Millisecond

// errDialLeft means that a request has sent nothing, and should try an open connection.
var errDialLeft = errors.New("the request no longer waits for this connection")

// dial returns an idle or new connection, unless the request has left in the meantime.
func (s *session) dial(ctx context.Context) (*sql.Conn, error) {
	s.dialing.Store(true)
	conn, err := s.db.Conn(ctx)
	awaited := s.dialing.Swap(false)
	if err == nil && !awaited {
		_ = conn.Close() // returns it to the pool
		return nil, errDialLeft
	}
	return conn, err
}

// await waits until done is closed or the caller gives up. If it leaves a stalled dial instead, it returns
// errDialLeft, and the session never sends the request. responses is s.responses at the start of the turn.
func (s *session) await(done <-chan struct{}, responses uint64) error {
	check := time.NewTimer(patience(s.caller))
	defer check.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-s.caller.Done():
			return s.caller.Err()
		case <-check.C:
		}
		if s.nextTurnHasConnection(responses) {
			if left := s.dialing.Swap(false); left {
				return errDialLeft
			}
		}
		if !s.connected.Load() {
			check.Reset(idlePoll)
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

// patience returns how long a request waits for one way to get a connection.
func patience(ctx context.Context) time.Duration {
	timeout := time.Second
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline))
	}
	return batch.Stalled(timeout)
}
