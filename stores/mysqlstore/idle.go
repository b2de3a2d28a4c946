package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"maps"
	"reflect"
	"sync"
	"time"
)

// trustWindow is how long after its last response a connection is used without a test. Gateways drop idle
// connections silently, and a write that gets no response cannot be repeated.
const trustWindow = 10 * time.Second

// lastUses records when the driver's connections last responded. The zero value is ready to use.
type lastUses struct {
	mu sync.Mutex
	at map[any]time.Time // by the wall clock, because the monotonic clock stops during system sleep

	latest, previous time.Duration // measurements of a round trip, or 0
}

// handshakeRoundTrips is the least that a new connection takes.
const handshakeRoundTrips = 3

// keyOf returns the map key of a connection. Those of a driver wrapper that cannot be compared share one.
func keyOf(raw any) any {
	if reflect.ValueOf(raw).Comparable() {
		return raw
	}
	return nil
}

func untrusted(_ any, at time.Time) bool { return time.Since(at).Abs() >= trustWindow }

func (u *lastUses) note(raw any) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.at == nil {
		u.at = map[any]time.Time{}
	}
	if len(u.at) > maxConnections {
		maps.DeleteFunc(u.at, untrusted)
	}
	u.at[keyOf(raw)] = time.Now().Round(0)
}

func (u *lastUses) trusts(raw any) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return !untrusted(raw, u.at[keyOf(raw)])
}

func (u *lastUses) noteRoundTrip(d time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.latest, u.previous = d, cmp.Or(u.latest, d)
}

// roundTrip returns the shorter of the last two measurements, because either may include other delays.
func (u *lastUses) roundTrip() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	return min(u.latest, u.previous)
}

// connect returns a connection that is new, has responded recently or has not failed a test. After a failed
// test it closes the other untrusted ones that it gets, because there is no time to test each.
func (s *session) connect(ctx context.Context) (*sql.Conn, func(), error) {
	failed := false
	for idle := s.db.Usage().Idle; ; idle = min(idle-1, s.db.Usage().Idle) {
		conn, done, err := s.lender.Conn(s.caller)
		if err != nil {
			return nil, nil, err
		}
		if idle == 0 { // the connection is new, or another request has just returned it
			return conn, done, nil
		}
		err = conn.Raw(func(raw any) error {
			if s.uses.trusts(raw) {
				return nil
			}
			if failed {
				return driver.ErrBadConn // closes conn
			}
			return s.ping(ctx, raw)
		})
		if err == nil {
			return conn, done, nil
		}
		done()
		failed = true
	}
}

// ping returns [driver.ErrBadConn] unless the server responds within a third of the caller's time,
// which leaves the rest for a new connection. It sends nothing if the server is too distant for that,
// because the test would then only take the request's time, or close a connection that works.
func (s *session) ping(ctx context.Context, raw any) error {
	pinger, ok := raw.(driver.Pinger)
	if !ok || s.caller.Err() != nil { // an abandoned request sends nothing
		return nil
	}
	limit := drainLimit
	if deadline, ok := s.caller.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/3)
	}
	if restOfCall := 2 * limit; (handshakeRoundTrips+1)*s.uses.roundTrip() > restOfCall {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if pinger.Ping(ctx) != nil {
		return driver.ErrBadConn
	}
	return nil
}
