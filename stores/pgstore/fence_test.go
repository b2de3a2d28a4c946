//go:build linux

package pgstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/fence"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// The following declarations are the manual's; see TestRulesExamplesAreTestedVerbatim.

const fenceTable = "CREATE TABLE fence (name TEXT PRIMARY KEY, token BIGINT NOT NULL)"

func closeInvoices(ctx context.Context, locks *quorum.Locker, db *sql.DB, guard *fence.SQL) error {
	return locks.Do(ctx, "invoices", func(ctx context.Context, lease *quorum.Lease) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if _, err := tx.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '5s'"); err != nil {
			return err
		}
		if err := guard.In(tx).Admit(ctx, lease.Key(), lease.Token()); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "UPDATE invoices SET closed = true"); err != nil {
			return err
		}
		return tx.Commit()
	})
}

type pgxTx struct{ pgx.Tx }

func (tx pgxTx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	tag, err := tx.Exec(ctx, query, args...)
	return driver.RowsAffected(tag.RowsAffected()), err
}

// application is a schema with one open invoice.
type application struct {
	schema string
	pool   *pgxpool.Pool
}

func newApplication(t *testing.T) application {
	a := application{schema: newSchema()}
	config, err := pgxpool.ParseConfig(shared(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	config.ConnConfig.RuntimeParams["search_path"] = a.schema
	if a.pool, err = pgxpool.NewWithConfig(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.pool.Close)
	run(t, a.pool, "CREATE SCHEMA "+a.schema+"; CREATE TABLE invoices AS SELECT false AS closed")
	return a
}

// replica returns the database and the guard of one process.
func (a application) replica(t *testing.T, edits ...func(*pgx.ConnConfig)) (*sql.DB, *fence.SQL) {
	config := a.pool.Config().ConnConfig
	for _, edit := range edits {
		edit(config)
	}
	db := stdlib.OpenDB(*config)
	t.Cleanup(func() { _ = db.Close() })
	guard, err := fence.NewSQL(db, fence.Postgres, "fence")
	if err != nil {
		t.Fatal(err)
	}
	return db, guard
}

// beforeCommit returns a tracer that calls f while a transaction is open and its connection is silent.
func beforeCommit(f func()) beforeQuery {
	return func(ctx context.Context, sql string) context.Context {
		if sql == "commit" {
			f()
		}
		return context.WithoutCancel(ctx) // a frozen process does not notice that it lost its lock
	}
}

func TestFenceOfAFrozenHolderDoesNotBlockItsSuccessor(t *testing.T) {
	t.Parallel()
	a := newApplication(t)
	run(t, a.pool, fenceTable)
	locks := storetest.NewLocker(t, memstore.New("memory"))
	db, guard := a.replica(t)
	takeOver := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		lease, err := locks.Force(ctx, "invoices")
		if err != nil {
			return err
		}
		return errors.Join(lease.Release(ctx), closeInvoices(ctx, locks, db, guard))
	}
	successor := errors.New("the first holder did not reach its commit")
	frozen, _ := a.replica(t, func(c *pgx.ConnConfig) { c.Tracer = beforeCommit(func() { successor = takeOver() }) })

	if err := closeInvoices(t.Context(), locks, frozen, guard); err == nil {
		t.Error("the frozen holder reported success")
	}
	if successor != nil || !one[bool](t, a.pool, "SELECT closed FROM invoices") {
		t.Errorf("the successor did not close the invoice: %v", successor)
	}
}

func TestFenceRejectsTheTransactionOfAStaleHolder(t *testing.T) {
	t.Parallel()
	a := newApplication(t)
	run(t, a.pool, fenceTable)
	db, guard := a.replica(t)
	admitWithPgx := func(token int64) error {
		return pgx.BeginFunc(t.Context(), a.pool, func(tx pgx.Tx) error { return guard.In(pgxTx{tx}).Admit(t.Context(), "invoices", token) })
	}
	const later = 1<<53 - 1
	if err := errors.Join(admitWithPgx(later), admitWithPgx(later)); err != nil {
		t.Fatal(err)
	}
	if err := admitWithPgx(later - 1); !errors.Is(err, fence.ErrStale) {
		t.Errorf("with pgx: %v, want ErrStale", err)
	}
	if err := closeInvoices(t.Context(), storetest.NewLocker(t, memstore.New("memory")), db, guard); !errors.Is(err, fence.ErrStale) {
		t.Errorf("with database/sql: %v, want ErrStale", err)
	}
	if one[bool](t, a.pool, "SELECT closed FROM invoices") {
		t.Error("the stale holder closed the invoice")
	}
}

func TestFenceSetupToleratesAConcurrentReplica(t *testing.T) {
	t.Parallel()
	a := newApplication(t)
	_, guard := a.replica(t)
	first := holdLocks(t, a.pool, fenceTable)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var second sync.WaitGroup
	defer second.Wait()
	second.Go(func() {
		defer cancel()
		if err := guard.Setup(ctx); err != nil {
			t.Error(err)
		}
	})
	const blocked = "SELECT count(*) > 0 FROM pg_stat_activity WHERE $1 = ANY (pg_blocking_pids(pid))"
	for ctx.Err() == nil && !one[bool](t, a.pool, blocked, first.Conn().PgConn().PID()) {
		time.Sleep(10 * time.Millisecond)
	}
	if err := first.Commit(t.Context()); err != nil { // Setup can finish and cancel ctx before the response arrives
		t.Error(err)
	}
}

func TestFenceSetupNeedsThePrivilegeOnlyForAMissingTable(t *testing.T) {
	t.Parallel()
	a := newApplication(t)
	role := a.schema
	run(t, a.pool, "CREATE ROLE "+role+"; GRANT USAGE ON SCHEMA "+a.schema+" TO "+role)
	_, guard := a.replica(t, func(c *pgx.ConnConfig) { c.RuntimeParams["role"] = role })

	err := guard.Setup(t.Context())
	if cause, ok := errors.AsType[*pgconn.PgError](err); !ok || cause.Code != "42501" || !strings.Contains(err.Error(), `"fence"`) {
		t.Errorf("without the table: %v, want a permission error that names it", err)
	}
	run(t, a.pool, fenceTable+"; GRANT SELECT, INSERT, UPDATE ON fence TO "+role)
	if err := errors.Join(guard.Setup(t.Context()), guard.Admit(t.Context(), "invoices", 1)); err != nil {
		t.Errorf("with the table: %v", err)
	}
}

func TestFenceSetupDoesNotHideATableLaterInTheSearchPath(t *testing.T) {
	t.Parallel()
	a := newApplication(t)
	first, role := newSchema(), a.schema
	run(t, a.pool, fenceTable+"; INSERT INTO fence VALUES ('invoices', 9); CREATE ROLE "+role+
		"; CREATE SCHEMA "+first+" AUTHORIZATION "+role+"; GRANT USAGE ON SCHEMA "+a.schema+" TO "+role)
	_, guard := a.replica(t, func(c *pgx.ConnConfig) {
		c.RuntimeParams["role"], c.RuntimeParams["search_path"] = role, first+","+a.schema
	})

	if guard.Setup(t.Context()) == nil {
		t.Error("Setup succeeded although the table is not readable")
	}
	run(t, a.pool, "GRANT SELECT, INSERT, UPDATE ON fence TO "+role)
	if err := guard.Setup(t.Context()); err != nil {
		t.Error(err)
	}
	if err := guard.Admit(t.Context(), "invoices", 5); !errors.Is(err, fence.ErrStale) {
		t.Errorf("token 5 after token 9: %v, want ErrStale", err)
	}
}

func TestFenceSetupCreatesTheTableInATransaction(t *testing.T) {
	t.Parallel()
	a := newApplication(t)
	_, guard := a.replica(t)
	err := pgx.BeginFunc(t.Context(), a.pool, func(tx pgx.Tx) error { return guard.In(pgxTx{tx}).Setup(t.Context()) })
	if err := errors.Join(err, guard.Admit(t.Context(), "invoices", 1)); err != nil {
		t.Error(err)
	}
}
