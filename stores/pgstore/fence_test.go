//go:build linux

package pgstore_test

import (
	"database/sql"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorum/fence"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/testserver"
)

func TestFenceInPostgres(t *testing.T) {
	db, err := sql.Open("pgx", testserver.Postgres(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	acceptance.FenceInDatabase(t, db, fence.Postgres, "public.fence")
}
