package pgstore

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum/internal/batch"
)

// This file handles a server that rejects new connections but keeps serving open ones, as it does at its
// connection limit or after a password rotation.

// connWait is a call's wait for an open connection.
type connWait struct {
	began     time.Time
	rejection error
}

// awaitOpenConn waits for a connection that is in use, after a new one has failed with rejection.
// timeout is the call's remaining time.
func (s *Store) awaitOpenConn(ctx context.Context, timeout time.Duration, rejection error) (conn, error) {
	for began := time.Now(); time.Since(began) < s.openConnWait(rejection, timeout) && ctx.Err() == nil; {
		switch idle, busy := s.db.stats(); {
		case idle > 0:
			c, err := s.db.conn(ctx)
			if err == nil {
				return c, nil
			}
			rejection = err
		case busy == 0:
			return nil, rejection
		default:
			s.lastConnWait.Store(&connWait{began, rejection})
			pause(ctx, idlePoll)
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, ctx.Err()
	}
	return nil, rejection
}

// openConnWait returns how long a call may wait for an open connection.
func (s *Store) openConnWait(rejection error, timeout time.Duration) time.Duration {
	serverResponded := stateOf(rejection) != ""
	switch {
	case loginRejected(rejection):
		return connectLimit
	case serverResponded, s.owned != nil:
		return batch.Stalled(timeout) // the cause may be temporary, so the caller should retry soon
	default:
		return 0 // the application may keep a connection to a dead server for a long time
	}
}

// connectError returns the error of a call whose context is done while its batch has no connection. A timeout
// is attributed to a rejection that made any call wait before the deadline. earlier is s.lastConnWait at the
// call's start.
func (s *Store) connectError(ctx context.Context, earlier *connWait) error {
	deadline, _ := ctx.Deadline()
	last := s.lastConnWait.Load()
	overlapsCall := last != earlier && last.began.Before(deadline)
	if overlapsCall && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return withRemedy(notConnected(last.rejection))
	}
	return notConnected(ctx.Err())
}
