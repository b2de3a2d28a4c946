package fence

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// Setup waits for a locked SQLite database in steps of busyPause, for at most busyLimit.
const (
	busyPause = 10 * time.Millisecond
	busyLimit = time.Minute
)

// Setup creates the table unless its name already refers to one, such as a table anywhere in PostgreSQL's
// search path. It never alters an existing table, and needs only the right to read one.
//
// Several processes may call it concurrently, outside a transaction. It waits up to a minute for a
// locked SQLite database, even without busy_timeout.
func (s *SQL) Setup(ctx context.Context) error {
	if s.db == nil || s.table == "" {
		return errNoDatabase
	}
	for began := time.Now(); ; {
		err := s.createIfMissing(ctx)
		if !s.isBusy(err) || time.Since(began) > busyLimit {
			return err
		}
		select {
		case <-time.After(busyPause):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

// isBusy reports whether another connection has locked a SQLite database. The drivers have no error type
// in common, but all of them include SQLite's message.
func (s *SQL) isBusy(err error) bool {
	return s.dialect == SQLite && err != nil && strings.Contains(err.Error(), "is locked")
}

func (s *SQL) createIfMissing(ctx context.Context) error {
	columns := "name, token"
	definition := "(name TEXT PRIMARY KEY, token BIGINT NOT NULL)"
	if s.dialect == MySQL {
		columns += ", admitted"
		// Names are binary because collations ignore case, accents or trailing spaces. The server's
		// default engine may lack transactions, and its default row format may lack long keys.
		definition = fmt.Sprintf("(name VARBINARY(%d) PRIMARY KEY, token BIGINT NOT NULL, admitted BIGINT NOT NULL)"+
			" ENGINE=InnoDB ROW_FORMAT=DYNAMIC", maxMySQLName)
	}
	switch allowed, err := s.mayCreate(ctx); {
	case err != nil:
		return fmt.Errorf("fence: looking for table %q: %w", s.table, err)
	case !allowed:
		if err := s.read(ctx, columns); err != nil {
			return fmt.Errorf("fence: table %q is not readable: %w; grant access to its columns %s, or name another table", s.table, err, columns)
		}
		return nil
	}
	// IF NOT EXISTS still fails without the CREATE privilege, and on PostgreSQL also if another
	// process is creating the table.
	_, err := s.db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS "+s.table+" "+definition)
	if err != nil && s.read(ctx, columns) != nil {
		return fmt.Errorf("fence: table %q with the columns %s is not readable, and creating it failed: %w", s.table, columns, err)
	}
	return nil
}

// mayCreate reports whether a new table would certainly hide no existing one. IF NOT EXISTS looks only
// at the first schema, whereas Admit searches PostgreSQL's whole search path and SQLite's attached databases.
func (s *SQL) mayCreate(ctx context.Context) (bool, error) {
	switch s.dialect {
	case Postgres: // reading a missing table would abort the caller's transaction
		result, err := s.db.ExecContext(ctx, "SELECT 1 WHERE to_regclass('"+s.table+"') IS NULL")
		if err != nil {
			return false, err
		}
		rows, err := result.RowsAffected()
		return rows == 1, err
	case SQLite:
		err := s.read(ctx, "1")
		if err != nil && strings.Contains(err.Error(), "no such table") {
			return true, nil
		}
		return false, err
	}
	return true, nil // MySQL has no search path
}

func (s *SQL) read(ctx context.Context, columns string) error {
	_, err := s.db.ExecContext(ctx, "SELECT "+columns+" FROM "+s.table+" WHERE 1 = 0")
	return err
}
