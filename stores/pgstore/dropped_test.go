//go:build linux

package pgstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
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
