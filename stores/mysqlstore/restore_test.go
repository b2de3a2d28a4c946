//go:build linux

package mysqlstore_test

import (
	"fmt"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

// awaitNextSecond waits until a new table would have a later creation time than the existing ones.
func awaitNextSecond(t *testing.T, n *node) {
	t.Helper()
	second := n.Value(t, "SELECT UNIX_TIMESTAMP()")
	// MariaDB takes the time from a file, whose clock lags by up to a tick of the kernel.
	acceptance.Await(t, "the next second", func() bool { return n.Value(t, "SELECT UNIX_TIMESTAMP(NOW(3)) > "+second+" + 1.05") == "1" })
}

// dump copies a table. The returned function replaces the table with the copy, as the output of mysqldump does.
func dump(t *testing.T, n *node, table string) (load func()) {
	t.Helper()
	saved := "locks." + newName()
	n.Exec(t, "CREATE TABLE "+saved+" AS SELECT * FROM "+table)
	return func() {
		t.Helper()
		n.Exec(t, "DROP TABLE "+table, fmt.Sprintf(mysqlstore.CreateTable, table), "INSERT INTO "+table+" SELECT * FROM "+saved)
	}
}

func TestRestoredDumpCausesAQuarantine(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.shared(t)
		fromPool := func(parameters string) func(*testing.T, string) *mysqlstore.Store {
			return func(t *testing.T, table string) *mysqlstore.Store {
				return onPool(t, pool(t, n.Addr, parameters), table)
			}
		}
		for name, client := range map[string]func(*testing.T, string) *mysqlstore.Store{
			"DSN":                     func(t *testing.T, table string) *mysqlstore.Store { return open(t, at(n.Addr, table)) },
			"unusual sessions":        fromPool("multiStatements=true&" + unusualSession(n)),
			"without multiStatements": fromPool("autocommit=0&time_zone='%2B05:00'"),
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				table := newName()
				holder, running := voting(t, open(t, at(n.Addr, table))), client(t, table)
				load := dump(t, n, table)
				awaitNextSecond(t, n)
				acceptance.MustAcquire(t, holder, newRequest("job"))
				acceptance.MustAcquire(t, running, newRequest("other"))

				load()
				_, err := running.Acquire(t.Context(), newRequest("job"))
				acceptance.WantOutcome(t, err, quorum.OutcomeQuarantined)
				load()
				wantQuarantine(t, client(t, table), "job")

				voting(t, running)
				acceptance.MustAcquire(t, holder, newRequest("job"))
			})
		}
	})
}

func TestOnlyInitAndSetupCreateTheTable(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		acceptance.MissingSchema{
			Store: open(t, at(n.Addr, table)+"&allow_volatile=true"),
			Exists: func() bool {
				return n.Value(t, "SELECT COUNT(*) FROM information_schema.tables WHERE table_name = '"+table+"'") != "0"
			},
			Drop: func() { n.Exec(t, "DROP TABLE "+table) },
		}.Run(t)
	})
}

func TestRoutineMaintenanceCausesNoQuarantine(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		s := voting(t, open(t, at(n.Addr, table)))
		awaitNextSecond(t, n)
		for _, statement := range []string{"ANALYZE TABLE ", "CHECK TABLE ", "FLUSH TABLES "} {
			n.Exec(t, statement+table)
			acceptance.MustAcquire(t, s, newRequest(statement))
		}
	})
}

func TestUnknownCreationTimeGrantsNoLock(t *testing.T) {
	n, table := mariaDB.shared(t), newName()
	voting(t, open(t, at(n.Addr, table)))
	s := onPool(t, rewritingPool(t, n, "multiStatements=true", "create_time", "NULL"), table)
	_, err := s.Acquire(t.Context(), newRequest("job"))
	wantError(t, err, nil, "CREATE_TIME")
}

func TestPollDoesNotReadTheCreationTime(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		version, err := voting(t, open(t, at(n.Addr, table))).Driver().Put(t.Context(), "test.b", []byte("1"), "")
		if err != nil {
			t.Fatal(err)
		}
		s := onPool(t, rewritingPool(t, n, "multiStatements=true&"+unusualSession(n), "create_time", "no_such_column"), table)
		items, status, err := s.Driver().(mysqlstore.Poller).Poll(t.Context(), "test.a", "test.b", "store.record")
		if err != nil || items[0].Version != "" || items[1].Version != version || items[2].Version == "" || status.Epoch == "" {
			t.Errorf("Poll = %v, %+v, %v; want the two stored items and the status", items, status, err)
		}
	})
}
