//go:build linux

package pgstore_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestExhaustedDB(t *testing.T) {
	t.Parallel()
	_, schema, _ := fresh(t)
	db, err := sql.Open("pgx", shared(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(1)
	open := func() quorum.Store {
		s, err := pgstore.NewDB("a", db, pgstore.Schema(schema))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	holder, r := open(), newRequest("k", owner())
	mustAcquire(t, holder, r)
	taken, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	acceptance.MustExtend(t, holder, r)
	mustRelease(t, holder, r)

	// A store that has never had a connection does not know how to open one.
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := open().Acquire(ctx, newRequest("other", owner())); err == nil || !strings.Contains(err.Error(), "pool is exhausted") {
		t.Errorf("Acquire = %v, want an error that names the exhausted pool", err)
	}
}
