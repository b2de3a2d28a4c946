package pgstore

import (
	"context"
	"time"
)

// responsiveConn returns a connection from the pool, even if a gateway has silently dropped the
// idle ones.
//
// pgx pings a connection that has been idle, and would wait for the response until the call times
// out. After half of the timeout, a second request for a connection therefore competes with that
// ping. The ping continues, because the server may only be slow, and may accept no new connection.
func (s *Store) responsiveConn(ctx context.Context, limit time.Duration) (conn, error) {
	if idle, _ := s.db.stats(); idle == 0 {
		return s.firstConn(ctx, limit)
	}
	racing, endRace := context.WithCancel(ctx)
	defer endRace()
	var first, second connResult
	secondDone := make(chan struct{})
	timer := time.AfterFunc(pingPatience(ctx, limit), func() { // ends after endRace, before the call returns
		defer close(secondDone)
		second.conn, second.err = s.bypassIdle(racing, limit)
		if second.err == nil {
			endRace()
		}
	})
	first.conn, first.err = s.firstConn(racing, limit)
	secondStarted := !timer.Stop()
	if !secondStarted {
		return first.conn, first.err
	}
	endRace()
	<-secondDone
	return keepOne(first, second)
}

// connResult is the result of a request for a connection.
type connResult struct {
	conn conn
	err  error
}

// keepOne chooses between the results of two competing requests. If both have succeeded, the second
// connection goes back to the pool.
func keepOne(first, second connResult) (conn, error) {
	if first.err == nil {
		if second.err == nil {
			second.conn.done()
		}
		return first.conn, nil
	}
	if second.err == nil {
		return second.conn, nil
	}
	if stateOf(second.err) != "" { // the server's error says more than a timeout
		return nil, second.err
	}
	return nil, first.err
}

// pingPatience returns half of the time that a call has. A ping that takes longer leaves too little
// time for the request, so a distant server that can serve calls costs no additional connection.
func pingPatience(ctx context.Context, limit time.Duration) time.Duration {
	return timeLeft(ctx, limit) / 2
}

// timeLeft returns the time that a call has. limit is its timeout, or 0.
func timeLeft(ctx context.Context, limit time.Duration) time.Duration {
	if limit <= 0 {
		limit = connectLimit
	}
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	return limit
}

// bypassIdle returns a connection that is new or has just responded. The idle connections were
// probably dropped together, so it starts a ping on each of them. A connection leaves the pool for the
// duration of its ping, and bypassIdle waits up to stalledWait for all of them to leave.
func (s *Store) bypassIdle(ctx context.Context, limit time.Duration) (conn, error) {
	s.pingIdle(limit)
	deadline := uptime() + stalledWait
	for {
		canceled := !pause(ctx, idlePoll)
		if canceled || uptime() >= deadline {
			break
		}
		if idle, _ := s.db.stats(); idle == 0 {
			break
		}
	}
	return s.db.conn(ctx)
}
