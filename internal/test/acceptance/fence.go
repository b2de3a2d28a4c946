package acceptance

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/quorumlock/quorum/fence"
	"github.com/quorumlock/quorum/fence/fencetest"
)

// FenceInDatabase tests a SQL fence that keeps its tokens in a new table of db.
func FenceInDatabase(t *testing.T, db *sql.DB, dialect fence.Dialect, table string) {
	guard, err := fence.NewSQL(db, dialect, table)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // Setup is idempotent
		if err := guard.Setup(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	fencetest.Run(t, func(*testing.T, string) fence.Guard { return guard })

	// The token check and the write share a transaction. A failed write does not record its token,
	// and a stale token writes nothing.
	if _, err := db.ExecContext(t.Context(), "CREATE TABLE report (body TEXT)"); err != nil {
		t.Fatal(err)
	}
	write := func(token int64, query string) error {
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = tx.Rollback() }()
		if err := guard.In(tx).Admit(t.Context(), "report", token); err != nil {
			return err
		}
		if _, err := tx.ExecContext(t.Context(), query); err != nil {
			return err
		}
		return tx.Commit()
	}
	if err := write(9, "INSERT INTO nowhere VALUES (1)"); err == nil {
		t.Fatal("a write to a missing table succeeded")
	}
	for _, row := range []struct {
		token int64
		want  error
	}{{8, nil}, {8, nil}, {7, fence.ErrStale}} {
		if err := write(row.token, "INSERT INTO report VALUES ('x')"); !errors.Is(err, row.want) || (err == nil) != (row.want == nil) {
			t.Errorf("token %d: %v, want %v", row.token, err, row.want)
		}
	}
	var rows int
	if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM report").Scan(&rows); err != nil || rows != 2 {
		t.Errorf("%d rows were written (%v), want 2", rows, err)
	}
}
