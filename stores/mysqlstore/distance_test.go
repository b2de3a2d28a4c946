package mysqlstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// distantServer drops no connection. Opening one takes three round trips.
type distantServer struct {
	driver.Connector
	roundTrip time.Duration
	opened    atomic.Int32
}

type distantConn struct {
	idleServer
	server *distantServer
}

func (s *distantServer) wait(ctx context.Context, roundTrips time.Duration) error {
	select {
	case <-time.After(roundTrips * s.roundTrip):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *distantServer) Connect(ctx context.Context) (driver.Conn, error) {
	s.opened.Add(1)
	return &distantConn{server: s}, s.wait(ctx, 3)
}

func (c *distantConn) Ping(ctx context.Context) error { return c.server.wait(ctx, 1) }

func TestDistantServerKeepsItsIdleConnection(t *testing.T) {
	for _, roundTrip := range []time.Duration{100, 240, 300, 350, 450} {
		synctest.Test(t, func(t *testing.T) {
			server := &distantServer{roundTrip: roundTrip * time.Millisecond}
			table := &table{pool: newPool(sql.OpenDB(server), true, maxConnections)}
			table.probed.Store(new(time.Now().Add(time.Hour))) // the server cannot run the query for blocked statements
			defer table.close()
			call := func() (err error) { // a read and a write, like an acquisition
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				for i := 0; i < 2 && err == nil; i++ {
					_, err = table.withSession(ctx, func(ctx context.Context, s *session) (result, error) {
						if ctx.Err() != nil || s.caller.Err() != nil {
							return result{}, errAbandoned
						}
						return result{}, server.wait(ctx, 1)
					})
				}
				return err
			}
			_ = call() // may time out while it connects
			for range 3 {
				time.Sleep(2 * trustWindow)
				if err := call(); err != nil {
					t.Errorf("with a round trip of %v: %v", server.roundTrip, err)
				}
			}
			if n := server.opened.Load(); n != 1 {
				t.Errorf("with a round trip of %v: %d connections, want 1", server.roundTrip, n)
			}
		})
	}
}
