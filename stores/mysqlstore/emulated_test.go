//go:build linux

package mysqlstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

// rewriting is a connector whose connections change each query, to emulate another server or a proxy.
type rewriting struct {
	driver.Connector
	*strings.Replacer
}

func (r rewriting) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := r.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return rewritingConn{conn, conn.(driver.ExecerContext), r.Replacer}, nil
}

type rewritingConn struct {
	driver.Conn
	driver.ExecerContext
	*strings.Replacer
}

func (c rewritingConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	return c.Conn.(driver.QueryerContext).QueryContext(ctx, c.Replace(query), args)
}

func rewritingPool(t *testing.T, n *node, parameters string, pairs ...string) *sql.DB {
	connector, err := mysql.MySQLDriver{}.OpenConnector("admin@tcp(" + n.Addr + ")/locks?" + parameters)
	if err != nil {
		t.Fatal(err)
	}
	db := sql.OpenDB(rewriting{connector, strings.NewReplacer(pairs...)})
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func TestWrongRowCountIsRejected(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		voting(t, open(t, at(n.Addr, table)))
		for _, count := range []string{"1", "0", "-1", "NULL"} {
			s := onPool(t, rewritingPool(t, n, "multiStatements=true", "ROW_COUNT()", count), table)
			_, err := s.Driver().Put(t.Context(), "test.a", []byte("1"), "")
			wantError(t, err, quorum.ErrUnsupported, "without multiStatements")
			acceptance.WantOutcome(t, err, quorum.OutcomeUnknown)
			acceptance.MustAcquire(t, onPool(t, rewritingPool(t, n, "", "ROW_COUNT()", count), table), newRequest(count))
		}
	})
}

// These servers execute neither kind of version comment.
func TestUnsupportedVersionIsNamed(t *testing.T) {
	n := mariaDB.shared(t)
	for _, version := range []string{"5.7.44-log", "8.0.11-TiDB-v8.5.0"} {
		s := onPool(t, rewritingPool(t, n, "multiStatements=true", "/*M!", "/*", "VERSION()", "'"+version+"'"), newName())
		wantError(t, s.Setup(t.Context()), quorum.ErrUnsupported, version)
		_, err := s.Acquire(t.Context(), newRequest("k"))
		wantError(t, err, quorum.ErrUnsupported, version)
	}
}

// Aurora's zero-downtime restart keeps sessions and their variables.
func TestSessionThatOutlivesARestartReportsTheNewEpoch(t *testing.T) {
	db := pool(t, mariaDB.shared(t).Addr, "multiStatements=true")
	db.SetMaxOpenConns(1)
	d := setUp(t, onPool(t, db, newName())).Driver()
	_, current, err := d.Get(t.Context(), "test.a")
	if err == nil {
		_, err = db.Exec("SET @quorum_start = @quorum_start - 3600")
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, status, err := d.Get(t.Context(), "test.a"); err != nil || status.Epoch != current.Epoch {
		t.Errorf("the epoch is %q, %v; want %q", status.Epoch, err, current.Epoch)
	}
}
