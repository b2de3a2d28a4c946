package pgstore

import (
	"context"
	"time"
)

// responsiveConn returns a connection from the pool, even if a gateway has silently dropped the
// idle ones.
//
// pgx pings a connection that has been idle, and would wait for the response until the call times
// out. After half of the timeout, a request for another connection therefore competes with that
// ping. The ping continues, because the server may only be slow, and may accept no new connection.
func (s *Store) responsiveConn(ctx context.Context, limit time.Duration) (conn, error) {
	if idle, _ := s.db.stats(); idle == 0 {
		return s.db.conn(ctx)
	}
	racing, finish := context.WithCancel(ctx)
	defer finish()
	var other conn
	var otherErr error
	ended := make(chan struct{})
	timer := time.AfterFunc(pingPatience(ctx, limit), func() { // ends after finish, before the call returns
		defer close(ended)
		if other, otherErr = s.bypassIdle(racing, limit); otherErr == nil {
			finish()
		}
	})
	c, err := s.db.conn(racing)
	if timer.Stop() {
		return c, err
	}
	finish()
	<-ended
	switch {
	case err == nil && otherErr == nil:
		other.done()
	case err != nil && (otherErr == nil || stateOf(otherErr) != ""): // the server's error says more than a timeout
		return other, otherErr
	}
	return c, err
}

// pingPatience returns half of the time that a call has. A ping that takes longer leaves too little
// time for the request, so a distant server that can serve calls costs no additional connection.
func pingPatience(ctx context.Context, limit time.Duration) time.Duration {
	if limit <= 0 {
		limit = connectLimit
	}
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	return limit / 2
}

// bypassIdle returns a connection that is new or has just responded. The idle connections were
// probably dropped together, so it first lets a test take them out of the pool.
func (s *Store) bypassIdle(ctx context.Context, limit time.Duration) (conn, error) {
	s.testIdle(limit)
	for end := uptime() + stalledWait; pause(ctx, idlePoll) && uptime() < end; {
		if idle, _ := s.db.stats(); idle == 0 {
			break
		}
	}
	return s.db.conn(ctx)
}
