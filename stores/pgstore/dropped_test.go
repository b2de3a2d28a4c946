//go:build linux

package pgstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/stores/pgstore"
)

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

// storeBehindGateway returns a store with n idle connections. The pool hands out the last one first.
func storeBehindGateway(t *testing.T, n int, dropped func(i int) bool) *pgstore.Store {
	db := sql.OpenDB(droppingGateway{})
	t.Cleanup(func() {
		time.Sleep(time.Minute) // until the pings have timed out
		_ = db.Close()
	})
	db.SetMaxIdleConns(n)
	s, err := pgstore.NewDB("a", db)
	if err != nil {
		t.Fatal(err)
	}
	conns := make([]*sql.Conn, n)
	for i := range conns {
		if conns[i], err = db.Conn(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for i, c := range conns {
		_ = c.Raw(func(raw any) error { raw.(*droppableConn).dropped = dropped(i); return nil })
		_ = c.Close()
	}
	return s
}

func TestCallFindsTheWorkingConnectionAmongDroppedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := storeBehindGateway(t, 3, func(i int) bool { return i > 0 }).HoldConnection(t.Context(), 0); err != nil {
			t.Error(err)
		}
	})
}

// A light load keeps one connection in use, and the gateway drops the others.
func TestDroppedConnectionsDelayABurstOnlyOnce(t *testing.T) {
	const n = 12
	synctest.Test(t, func(t *testing.T) {
		s := storeBehindGateway(t, n, func(i int) bool { return i < n-1 })
		var calls sync.WaitGroup
		for i := range n {
			calls.Go(func() {
				if err := s.HoldConnection(t.Context(), 2*time.Millisecond); err != nil {
					t.Errorf("call %d: %v", i, err)
				}
			})
		}
		calls.Wait()
	})
}
