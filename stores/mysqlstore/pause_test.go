//go:build linux

package mysqlstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

// pausing is a connector whose connections call afterWrite when they receive the response to a write.
type pausing struct {
	driver.Connector
	afterWrite func()
}

func (p pausing) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := p.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return pausingConn{conn, conn.(driver.QueryerContext), p.afterWrite}, nil
}

type pausingConn struct {
	driver.Conn
	driver.QueryerContext
	afterWrite func()
}

func (c pausingConn) ExecContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Result, error) {
	defer c.afterWrite()
	return c.Conn.(driver.ExecerContext).ExecContext(ctx, text, args)
}

// A row lock does not expire, so none may outlast a round trip (guarantee C3).
func TestLockOfPausedClientExpiresWithoutAutocommit(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		other := voting(t, open(t, at(n.Addr, table)))
		connector, err := mysql.MySQLDriver{}.OpenConnector("admin@tcp(" + n.Addr + ")/locks?autocommit=0")
		if err != nil {
			t.Fatal(err)
		}
		r := newRequest("k")
		r.TTL = time.Second
		var armed atomic.Bool
		db := sql.OpenDB(pausing{connector, func() {
			if !armed.Swap(false) {
				return
			}
			time.Sleep(2 * r.TTL)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if _, err := other.Acquire(ctx, newRequest("k")); err != nil {
				t.Errorf("Acquire after the paused holder's TTL: %v", err)
			}
		}})
		defer db.Close()
		holder := onPool(t, db, table)
		acceptance.MustAcquire(t, holder, r)
		armed.Store(true)
		_, _ = holder.Extend(t.Context(), r) // pauses, and loses the lock
		if armed.Load() {
			t.Error("the holder did not pause")
		}
		var autocommit bool
		if err := db.QueryRow("SELECT @@autocommit").Scan(&autocommit); err != nil || autocommit {
			t.Errorf("autocommit = %v, %v, want it unchanged", autocommit, err)
		}
	})
}

func TestPlainWriteDoesNotPostponeInspection(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		s := setUp(t, open(t, at(n.Addr, table)))
		n.Exec(t, "ALTER TABLE "+table+" ENGINE = MyISAM")
		s.AgeInspection()
		if _, err := s.Driver().Put(t.Context(), "test.a", []byte("1"), ""); err != nil {
			t.Fatal(err)
		}
		_, _, err := s.Driver().Get(t.Context(), "test.a")
		wantError(t, err, quorum.ErrUnsupported, "not InnoDB")
	})
}
