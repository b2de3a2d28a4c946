//go:build linux

package mysqlstore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/quorumlock/quorum/fence"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

func TestFenceConformance(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.shared(t)
		for _, parameters := range []string{"clientFoundRows=false", "clientFoundRows=true", "interpolateParams=true"} {
			t.Run(parameters, func(t *testing.T) {
				database := newName()
				n.Exec(t, "CREATE DATABASE "+database)
				db, err := sql.Open("mysql", "admin@tcp("+n.Addr+")/"+database+"?"+parameters)
				if err != nil {
					t.Fatal(err)
				}
				defer db.Close()
				acceptance.FenceInDatabase(t, db, fence.MySQL, database+".fence")
			})
		}
	})
}

func newGuard(t *testing.T, db *sql.DB, table string) *fence.SQL {
	t.Helper()
	guard, err := fence.NewSQL(db, fence.MySQL, table)
	if err == nil {
		err = guard.Setup(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return guard
}

func wantAdmit(t *testing.T, guard fence.Guard, name string, token int64, want error) {
	t.Helper()
	if err := guard.Admit(t.Context(), name, token); !errors.Is(err, want) {
		t.Errorf("token %d for %.20q: %v, want %v", token, name, err, want)
	}
}

func beginFenced(t *testing.T, db *sql.DB, isolation sql.IsolationLevel) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), &sql.TxOptions{Isolation: isolation})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

func TestFenceComparesNamesExactly(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		addr, table := f.shared(t).Addr, newName()
		strict := newGuard(t, pool(t, addr, ""), table)
		lax := newGuard(t, pool(t, addr, "sql_mode=''&charset=latin1"), table)
		long := strings.Repeat("x", 3071)
		names := []string{"resume", "Resume", "résumé", "resume ", "resume\x00", "", " ", "🔒", "🔓", "\xff", "\xfe", long + "a", long + "b"}
		for i, name := range names {
			token := int64(100 - i) // stale if the name is taken for an earlier one
			wantAdmit(t, strict, name, token, nil)
			wantAdmit(t, lax, name, token-1, fence.ErrStale)
		}
		for _, guard := range []*fence.SQL{strict, lax} {
			if err := guard.Admit(t.Context(), long+"ab", 100); err == nil || errors.Is(err, fence.ErrStale) {
				t.Errorf("a name that is too long: %.40v, want an error other than ErrStale", err)
			}
		}
	})
}

func TestFenceIgnoresTheTransactionsSnapshot(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		db, table := pool(t, f.shared(t).Addr, ""), newName()
		guard := newGuard(t, db, table)
		wantAdmit(t, guard, "old", 1, nil)
		for _, name := range []string{"old", "new"} {
			tx := beginFenced(t, db, sql.LevelRepeatableRead)
			if err := tx.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM "+table).Scan(new(int)); err != nil {
				t.Fatal(err)
			}
			wantAdmit(t, guard, name, 2, nil)
			err := guard.In(tx).Admit(t.Context(), name, 1)
			// With innodb_snapshot_isolation, MariaDB aborts the transaction instead.
			if !errors.Is(err, fence.ErrStale) && !errors.Is(err, &mysql.MySQLError{Number: 1020}) {
				t.Errorf("token 1 for %q after 2: %v, want ErrStale", name, err)
			}
			_ = tx.Rollback()
		}
	})
}

// Transactions queue behind the one that creates a name's row. If that one rolls back, InnoDB may
// abort some of them, which must not look like a stale token.
func TestFenceQueuesBehindTheFirstTransaction(t *testing.T) {
	const waiters = 3
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		db := pool(t, n.Addr, "interpolateParams=true")
		guard := newGuard(t, db, table)
		for _, isolation := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead} {
			for _, commit := range []bool{true, false} {
				name := fmt.Sprint(isolation, ", commit ", commit)
				first := beginFenced(t, db, isolation)
				wantAdmit(t, guard.In(first), name, 1, nil)
				var wg sync.WaitGroup
				defer wg.Wait()
				defer func() { _ = first.Rollback() }()
				for range waiters {
					tx := beginFenced(t, db, isolation)
					wg.Go(func() { // exits once the transactions before it have ended
						defer func() { _ = tx.Rollback() }()
						err := guard.In(tx).Admit(t.Context(), name, 2)
						if err == nil {
							err = tx.Commit()
						}
						if deadlock := errors.Is(err, &mysql.MySQLError{Number: 1213}); err != nil && (commit || !deadlock) {
							t.Errorf("%s: %v", name, err)
						}
					})
				}
				acceptance.Await(t, "all transactions to wait", func() bool {
					return n.Value(t, "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'INSERT % "+table+" %'") == fmt.Sprint(waiters)
				})
				end := first.Rollback
				if commit {
					end = first.Commit
				}
				if err := end(); err != nil {
					t.Fatal(err)
				}
				wg.Wait()
				wantAdmit(t, guard, name, 1, fence.ErrStale)
			}
		}
	})
}
