package mysqlstore

import (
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
}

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

// connect returns a connection that is new, has responded recently or has passed a test. After a failed
// test it closes the other untrusted ones that it gets, because there is no time to test each.
func (s *session) connect(ctx context.Context) (*sql.Conn, error) {
	failed := false
	for idle := s.db.Stats().Idle; ; idle = min(idle-1, s.db.Stats().Idle) {
		conn, err := s.db.Conn(ctx)
		if err != nil || idle == 0 { // the connection is new, or another request has just returned it
			return conn, err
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
			return conn, nil
		}
		failed = true
	}
}

// ping returns [driver.ErrBadConn] unless the server responds within a third of the caller's time,
// which leaves the rest for a new connection.
func (s *session) ping(ctx context.Context, raw any) error {
	pinger, ok := raw.(driver.Pinger)
	if !ok || s.caller.Err() != nil { // an abandoned request sends nothing
		return nil
	}
	limit := drainLimit
	if deadline, ok := s.caller.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/3)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if pinger.Ping(ctx) != nil {
		return driver.ErrBadConn
	}
	return nil
}
