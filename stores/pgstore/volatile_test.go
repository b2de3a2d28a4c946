//go:build linux

package pgstore_test

import (
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestJobsNeedFsyncAndALoggedTable(t *testing.T) {
	node := testserver.Postgres(t)
	admin := pool(t, node.URL())
	in := func(schema string) func(string) quorum.Store {
		return func(parameters string) quorum.Store {
			return acceptance.MustOpen(t, pgstore.Opener(), node.URL()+"&name=a&schema="+schema+parameters)
		}
	}
	acceptance.Volatile{Open: in("unsynced"), Setting: "fsync is off", Fix: func() {
		run(t, admin, "alter system set fsync = on")
		run(t, admin, "select pg_reload_conf()")
	}}.Run(t)

	if err := store(t, admin, pgstore.Schema("fast")).Setup(t.Context()); err != nil {
		t.Fatal(err)
	}
	run(t, admin, "alter table fast.value set unlogged")
	acceptance.Volatile{Open: in("fast"), Setting: "SET LOGGED", Fix: func() { run(t, admin, "alter table fast.value set logged") }}.Run(t)
}
