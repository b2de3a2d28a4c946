//go:build linux || darwin

package sqlitestore

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/quorumlock/quorum/fence"
)

func newGuard(t *testing.T, db fence.Execer) *fence.SQL {
	t.Helper()
	guard, err := fence.NewSQL(db, fence.SQLite, "fence")
	if err != nil {
		t.Fatal(err)
	}
	return guard
}

// reportingBusy calls busy whenever a statement finds the database locked.
type reportingBusy struct {
	*sql.DB
	busy func()
}

func (r reportingBusy) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	result, err := r.DB.ExecContext(ctx, query, args...)
	if err != nil && isBusy(err) {
		r.busy()
	}
	return result, err
}

func TestFenceSetupWaitsForAnotherProcessWithoutABusyTimeout(t *testing.T) {
	for _, journal := range journals {
		t.Run(journal, func(t *testing.T) {
			path := newPath(t)
			other := database(t, path, journal)
			other.SetMaxOpenConns(1)
			run(t, other, "BEGIN EXCLUSIVE; CREATE TABLE fence (name TEXT PRIMARY KEY, token BIGINT NOT NULL)")
			db, err := sql.Open("sqlite", path)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if err := newGuard(t, reportingBusy{db, cancel}).Setup(ctx); !errors.Is(err, context.Canceled) {
				t.Errorf("Setup = %v, want the context's error", err)
			}
			conflicts := 0
			guard := newGuard(t, reportingBusy{db, func() {
				if conflicts++; conflicts == 3 {
					run(t, other, "COMMIT")
				}
			}})
			if err := errors.Join(guard.Setup(t.Context()), guard.Admit(t.Context(), "report", 1)); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestFenceSetupDoesNotHideAnAttachedTable(t *testing.T) {
	attached := newPath(t)
	run(t, database(t, attached, ""), "CREATE TABLE fence (name TEXT PRIMARY KEY, token BIGINT NOT NULL); INSERT INTO fence VALUES ('report', 9)")
	db := database(t, newPath(t), "")
	db.SetMaxOpenConns(1)
	run(t, db, "ATTACH ? AS other", attached)
	guard := newGuard(t, db)
	if err := guard.Setup(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := guard.Admit(t.Context(), "report", 5); !errors.Is(err, fence.ErrStale) {
		t.Errorf("token 5 after token 9: %v, want ErrStale", err)
	}
}
