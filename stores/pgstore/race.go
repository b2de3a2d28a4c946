package pgstore

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file keeps a call from timing out while it waits for one connection, although another would work. Suppose that a
// release finds the only connection busy, so the pool dials, and the dial hangs. The busy connection is free 2 ms
// later, but the pool keeps the release waiting for its dial. After a part of its timeout, the call therefore asks the
// pool again, and uses whichever connection comes first.

// checksPerTimeout limits how often a stalled call looks for an idle connection.
const checksPerTimeout = 64

// stallLimit returns how long a call waits for one way to get a connection, so that it has time left for another.
func stallLimit(timeout time.Duration) time.Duration { return timeout / 4 }

// responsiveConn returns a connection from the pool. If its request stalls, further ones compete with it.
// The first request continues, because the server may only be slow. It can stall in two ways:
//
//   - pgx pings an idle connection, which a gateway may have dropped silently.
//   - The pool dials, and the dial hangs. The request does not get a connection that becomes idle meanwhile.
func (s *Store) responsiveConn(ctx context.Context, limit time.Duration) (conn, error) {
	idle, _ := s.db.stats()
	mayPing, timeout, seen := idle > 0, timeLeft(ctx, limit), s.lastResponse.Load()
	patience := stallLimit(timeout)
	if mayPing {
		// A longer ping leaves too little time for the statement, so a distant server that can serve calls
		// costs no additional connection.
		patience = timeout / 2
	}
	race := new(connRace)
	race.ctx, race.end = context.WithCancel(ctx)
	defer race.end()
	race.running.Add(1)
	timer := time.AfterFunc(patience, func() { // exits when the race ends
		defer race.running.Done()
		if mayPing {
			s.pingIdle(limit) // the other idle connections were probably dropped too
		}
		s.compete(race, mayPing, timeout, timeout-patience, seen)
	})
	c, err := s.db.conn(race.ctx)
	if stalled := !timer.Stop(); stalled {
		return race.finish(c, err)
	}
	return c, err
}

// compete adds a request to the race whenever another call has left a working connection, until the race ends.
// If pinging is true, it also adds one as soon as the pings have taken all idle connections, which makes the pool
// dial, or after stalledWait, because a connection that is still idle has probably responded to its ping.
// left is what remains of the call's timeout, and seen is s.lastResponse at the start of the race.
//
// The call must have ample time for its statement. pgx closes a connection whose statement times out, and that
// may be the last one that works.
func (s *Store) compete(race *connRace, pinging bool, timeout, left time.Duration, seen int64) {
	pinged := uptime() + stalledWait
	for deadline := uptime() + left; delay.Sleep(race.ctx, max(idlePoll, timeout/checksPerTimeout)); {
		latest := s.lastResponse.Load()
		hasTime := deadline-uptime() > max(2*time.Duration(s.lastStatement.Load()), stallLimit(timeout))
		switch idle, _ := s.db.stats(); {
		case pinging && (idle == 0 || uptime() >= pinged):
			pinging = false
			race.enter(s.db.conn)
		case idle > 0 && latest != seen && hasTime:
			seen = latest
			race.enter(s.db.conn)
		}
	}
}

// connRace is the competing requests of one call for a connection.
type connRace struct {
	ctx     context.Context
	end     context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex
	winner    conn
	serverErr error // an error from the server, which says more than a timeout
}

// enter starts a request.
func (r *connRace) enter(request func(context.Context) (conn, error)) {
	r.running.Go(func() { r.record(request(r.ctx)) }) // exits when the race ends
}

// record keeps the first connection, and returns any other to the pool.
func (r *connRace) record(c conn, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil && r.winner == nil:
		r.winner = c
		r.end()
	case err == nil:
		c.done()
	case stateOf(err) != "":
		r.serverErr = err
	}
}

// finish ends the race with the result of the first request, and waits for the others.
func (r *connRace) finish(c conn, err error) (conn, error) {
	r.record(c, err)
	r.end()
	r.running.Wait()
	switch {
	case r.winner != nil:
		return r.winner, nil
	case r.serverErr != nil:
		return nil, r.serverErr
	default:
		return nil, err
	}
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
