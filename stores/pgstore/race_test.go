//go:build linux

package pgstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/stores/pgstore"
)

// distantServer takes nine round trips to open a connection.
type distantServer struct {
	driver.Conn
	roundTrip time.Duration
}

func (distantServer) Driver() driver.Driver { return nil }
func (distantServer) Close() error          { return nil }

func (d distantServer) Connect(ctx context.Context) (driver.Conn, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(9 * d.roundTrip):
		return d, nil
	}
}

// database/sql cancels the dial of a call that an open connection has served in the meantime.
func TestDBWithSlowHandshakesKeepsUpWithItsCalls(t *testing.T) {
	const roundTrip = 60 * time.Millisecond
	for _, interval := range []time.Duration{roundTrip * 2 / 3, roundTrip / 3, roundTrip / 10} {
		synctest.Test(t, func(t *testing.T) {
			db := sql.OpenDB(distantServer{roundTrip: roundTrip})
			defer db.Close()
			db.SetMaxIdleConns(16)
			s, err := pgstore.NewDB("a", db)
			if err != nil {
				t.Fatal(err)
			}
			var calls sync.WaitGroup
			var failed atomic.Int32
			call := func() {
				if s.HoldConnection(t.Context(), roundTrip) != nil {
					failed.Add(1)
				}
			}
			call()
			for range 300 {
				calls.Go(call) // exits with its timeout
				time.Sleep(interval)
			}
			calls.Wait()
			if n := failed.Load(); n > 0 {
				t.Errorf("%d calls failed, with one every %v", n, interval)
			}
		})
	}
}

// droppingGateway opens connections that a test can drop silently.
type droppingGateway struct{}

func (droppingGateway) Driver() driver.Driver { return nil }

func (droppingGateway) Connect(context.Context) (driver.Conn, error) { return new(droppableConn), nil }

type droppableConn struct {
	driver.Conn
	dropped bool
}

func (*droppableConn) Close() error { return nil }

func (c *droppableConn) ResetSession(ctx context.Context) error {
	if !c.dropped {
		return nil
	}
	<-ctx.Done()
	return driver.ErrBadConn
}

func TestCallFindsTheWorkingConnectionAmongDroppedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := sql.OpenDB(droppingGateway{})
		defer db.Close()
		db.SetMaxIdleConns(3)
		s, err := pgstore.NewDB("a", db)
		if err != nil {
			t.Fatal(err)
		}
		defer time.Sleep(time.Minute) // until the pings have timed out
		var conns [3]*sql.Conn
		for i := range conns {
			if conns[i], err = db.Conn(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for i, c := range conns { // the pool hands out the last one first
			_ = c.Raw(func(raw any) error { raw.(*droppableConn).dropped = i > 0; return nil })
			_ = c.Close()
		}
		if err := s.HoldConnection(t.Context(), 0); err != nil {
			t.Error(err)
		}
	})
}
