package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
)

// Execer executes SQL statements. *sql.DB, *sql.Tx and *sql.Conn implement it.
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Dialect selects a database's SQL syntax.
type Dialect uint8

// The dialects.
const (
	Postgres Dialect = iota // $1
	SQLite                  // ?1; requires SQLite 3.24
	MySQL                   // ?; also for MariaDB; resource names have at most 3,072 bytes
)

// maxMySQLName is the length of the longest key that InnoDB can index, in bytes.
const maxMySQLName = 3072

// SQL is a guard that keeps one table row per resource name. Use it within the write's transaction
// (see [SQL.In]), so that a failed write does not record its token.
//
// A resource that is itself a row needs no guard: add "AND fence <= $token" to its UPDATE.
type SQL struct {
	db      Execer
	dialect Dialect
	table   string
}

var _ Guard = (*SQL)(nil)

// tableName matches an optionally schema-qualified identifier.
var tableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,62}(\.[A-Za-z_][A-Za-z0-9_]{0,62})?$`)

// NewSQL returns a guard that uses a table such as "fence" or "schema.fence", which Setup creates.
// It performs no I/O, and rejects names that would need quoting.
func NewSQL(db Execer, dialect Dialect, table string) (*SQL, error) {
	if !tableName.MatchString(table) {
		return nil, fmt.Errorf("fence: invalid table name %q: use letters, digits and underscores, optionally preceded by a schema name and a dot", table)
	}
	if dialect > MySQL {
		return nil, fmt.Errorf("fence: unknown dialect %d: use Postgres, SQLite or MySQL", dialect)
	}
	return &SQL{db: db, dialect: dialect, table: table}, nil
}

var errNoDatabase = errors.New("fence: the guard has no database: create it with NewSQL and pass a database, or a transaction to In")

// In returns a guard that runs its statements in tx, which must be the transaction of the write.
// With a connection pool, the check commits separately, and a stale write can follow it.
func (s *SQL) In(tx Execer) *SQL {
	in := *s
	in.db = tx
	return &in
}

// Admit implements [Guard]. Within a transaction, the name stays locked until the transaction
// ends. Call Admit before the transaction reads anything, and roll back after any error. A
// [StaleError] does not include the highest token seen.
//
// A process that freezes in the transaction blocks later holders until the server ends it. Set a
// timeout on the server, such as PostgreSQL's idle_in_transaction_session_timeout.
//
// Retry the whole transaction after a conflict with another one, which says nothing about the token:
// errors 1020, 1205 and 1213 of MySQL and MariaDB, SQLSTATEs 40001, 40P01 and 55P03 of PostgreSQL,
// and SQLITE_BUSY.
func (s *SQL) Admit(ctx context.Context, name string, token int64) error {
	if err := check(name, token); err != nil {
		return err
	}
	if s.db == nil || s.table == "" {
		return errNoDatabase
	}
	result, err := s.record(ctx, name, token)
	if err != nil {
		return fmt.Errorf("fence: admitting token %d for %q: %w", token, name, err)
	}
	switch rows, err := result.RowsAffected(); {
	case err != nil:
		return fmt.Errorf("fence: admitting token %d for %q: %w", token, name, err)
	case rows == 0:
		return &StaleError{Name: name, Token: token}
	}
	return nil
}

// record stores a token unless it is stale, in which case no row is affected. One statement compares
// and stores the token, so the database locks the row first and never compares with an old snapshot.
func (s *SQL) record(ctx context.Context, name string, token int64) (sql.Result, error) {
	values := "($1, $2)"
	switch s.dialect {
	case MySQL:
		return s.recordInMySQL(ctx, name, token)
	case SQLite:
		values = "(?1, ?2)"
	}
	return s.db.ExecContext(ctx, "INSERT INTO "+s.table+" AS f (name, token) VALUES "+values+
		" ON CONFLICT (name) DO UPDATE SET token = excluded.token WHERE f.token <= excluded.token", name, token)
}

// recordInMySQL needs two statements, because with CLIENT_FOUND_ROWS an upsert reports one affected
// row both for a new name and for a stale token.
func (s *SQL) recordInMySQL(ctx context.Context, name string, token int64) (sql.Result, error) {
	if len(name) > maxMySQLName { // outside strict mode, the server would truncate it
		return nil, fmt.Errorf("the name has %d bytes, but MySQL allows %d: use a shorter name or a hash", len(name), maxMySQLName)
	}
	// This locks the row exclusively. Concurrent transactions would deadlock on the shared locks of
	// INSERT IGNORE, or on the gap locks of an UPDATE that finds no row.
	_, err := s.db.ExecContext(ctx, "INSERT INTO "+s.table+" (name, token, admitted) VALUES (?, 0, 0)"+
		" ON DUPLICATE KEY UPDATE token = token", []byte(name))
	if err != nil {
		return nil, err
	}
	// Without CLIENT_FOUND_ROWS only changed rows are counted, so an equal token must change the row too.
	return s.db.ExecContext(ctx, "UPDATE "+s.table+" SET token = ?, admitted = admitted + 1 WHERE name = ? AND token <= ?",
		token, []byte(name), token)
}
