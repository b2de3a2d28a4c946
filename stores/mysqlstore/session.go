package mysqlstore

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
)

// session is a connection that is reserved for one request, so that its statements reach one server.
// It bypasses database/sql, which resends a statement after some errors.
type session struct {
	*table
	conn connection
	// caller is the context of the request's caller. The session starts nothing new after it is done.
	caller    context.Context
	connected atomic.Bool
	dirty     bool // a batch failed, so the connection may have the store's settings

	mu      sync.Mutex
	applied bool // the request may have changed a row, or may still do so
}

// errAbandoned ends a request between two batches, after its caller has given up.
var errAbandoned = errors.New("the request was abandoned")

// proceed precedes each batch. It fails if the caller has given up, and may have reported the request as undelivered.
func (s *session) proceed(write string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.caller.Err(); err != nil {
		return fmt.Errorf("%w: %w", errAbandoned, err)
	}
	s.applied = s.applied || write != ""
	return nil
}

func (s *session) setApplied(applied bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applied = applied
}

// outcome marks an error as undelivered if the request has certainly changed nothing.
func (s *session) outcome(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.applied {
		return err
	}
	return quorum.Undelivered(err)
}

type connection interface {
	driver.QueryerContext
	driver.ExecerContext
}

// rowCount follows a write in a batch. Some proxies falsify it, so each inspection checks that it is 1
// after countsOne and 0 after a SET.
const (
	rowCount  = "SELECT ROW_COUNT() LIMIT 1"
	countsOne = "SELECT 1 FROM DUAL LIMIT 1 INTO @quorum_probe"
)

// These statements enclose each read on the caller's *sql.DB. begin affects only the next
// transaction, and fails if the application has left one open.
const (
	begin  = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"
	commit = "COMMIT AND NO CHAIN NO RELEASE"
)

// lockWait is how many seconds a statement waits for a row lock, a metadata lock or the global read
// lock. MySQL allows no less. An owned pool has it as a setting of its sessions.
const lockWait = "1"

// utc is the time zone of queries. In another one, a table's creation time is ambiguous when daylight
// saving time ends. An owned pool has it as a setting of its sessions.
const utc = "'+00:00'"

// A write on the caller's *sql.DB commits itself. With a separate COMMIT, a client that paused or lost its
// network in between would keep the row locked indefinitely. MySQL cannot limit the row lock waits of a single
// statement, so the limits are set and restored in the same way. IFNULL keeps the saved settings during a retry.
const (
	applySettings = "SET @quorum_autocommit = IFNULL(@quorum_autocommit, @@autocommit + 0), " +
		"@quorum_table_wait = IFNULL(@quorum_table_wait, @@lock_wait_timeout), @quorum_row_wait = IFNULL(@quorum_row_wait, @@innodb_lock_wait_timeout), " +
		"autocommit = 1, lock_wait_timeout = " + lockWait + ", innodb_lock_wait_timeout = " + lockWait
	restoreSettings = "SET autocommit = CAST(@quorum_autocommit AS SIGNED), lock_wait_timeout = CAST(@quorum_table_wait AS SIGNED), " +
		"innodb_lock_wait_timeout = CAST(@quorum_row_wait AS SIGNED), @quorum_autocommit = NULL, @quorum_table_wait = NULL, @quorum_row_wait = NULL"
)

// withSettings sets a query's time zone, and limits its waits for metadata locks. Reads take no row locks.
func (s *session) withSettings(query string) string {
	if s.owned {
		return query
	}
	return "/*M! SET STATEMENT lock_wait_timeout = " + lockWait + ", time_zone = " + utc + " FOR */ " +
		"SELECT /*+ SET_VAR(lock_wait_timeout = " + lockWait + ") SET_VAR(time_zone = " + utc + ") */" + strings.TrimPrefix(query, "SELECT")
}

// do commits a write, and then runs a read and checks the server. Either statement may be empty.
func (t *table) do(ctx context.Context, write, read string) (result, error) {
	return t.withSession(ctx, func(ctx context.Context, s *session) (result, error) {
		last := t.inspected.Load()
		// A write without a read may return before the inspection, so it must not claim one.
		due := last == nil || (read != "" && t.claimInspection(last))
		r, err := s.request(ctx, write, read, due)
		for !s.applied && (number(err) == errDeadlock || number(err) == errRowChanged) { // rolled back in favor of another write
			r, err = s.request(ctx, write, read, true)
		}
		if due && last != nil && err != nil { // the next request takes over the claim
			if claim := t.inspected.Load(); claim != nil {
				t.inspected.CompareAndSwap(claim, last)
			}
		}
		return r, err
	})
}

// claimInspection reports whether the inspection at last is old enough to repeat. Only one of several
// concurrent callers gets true.
func (t *table) claimInspection(last *time.Time) bool {
	return time.Since(*last) > inspectEvery && t.inspected.CompareAndSwap(last, new(time.Now()))
}

// committed appends statements that must commit themselves and not wait long for locks.
func (s *session) committed(batch []string, statements ...string) []string {
	if s.owned {
		return append(batch, statements...)
	}
	// begin fails before applySettings could commit the application's transaction.
	return append(append(append(batch, begin, applySettings), statements...), restoreSettings)
}

// transaction appends statements that must read current data and be committed.
func (s *session) transaction(batch []string, statements ...string) []string {
	if s.owned {
		return append(batch, statements...)
	}
	return append(append(append(batch, begin), statements...), commit)
}

// setup creates the table unless it exists or the server is rejected.
func (s *session) setup(ctx context.Context) error {
	if _, err := s.request(ctx, "", "", true); err != nil {
		return err
	}
	_, err := s.request(ctx, "", s.selectKeys([]string{"."}), false)
	if number(err) == errNoTable {
		if _, err = s.send(ctx, s.committed(nil, fmt.Sprintf(createTable, s.name))); err == nil {
			_, err = s.request(ctx, "", "", true) // the server may have substituted another engine
		}
	}
	return err
}

// send runs statements in order until one fails, and returns the rows that it has received.
func (s *session) send(ctx context.Context, batch []string) (rows [][]string, err error) {
	if !s.sequential.Load() {
		// Without multiStatements, the batch is a syntax error, and none of it runs.
		if rows, err = s.query(ctx, nil, strings.Join(batch, ";")); s.owned || len(rows) > 0 || number(err) != errSyntax {
			return rows, err
		}
		s.sequential.Store(true)
	}
	for i, statement := range batch {
		switch {
		case i+1 < len(batch) && batch[i+1] == rowCount:
			// Between round trips, a proxy may send a ping or switch connections, which changes ROW_COUNT.
			var n int64
			if n, err = s.exec(ctx, statement); err == nil {
				rows = append(rows, []string{fmt.Sprint(n)})
			}
		case statement != rowCount:
			rows, err = s.query(ctx, rows, statement)
		}
		if err != nil {
			break
		}
	}
	return rows, err
}

// exec runs a write and returns the number of rows that it changed.
func (s *session) exec(ctx context.Context, write string) (int64, error) {
	response, err := s.conn.ExecContext(ctx, write, nil)
	if err != nil {
		return 0, err
	}
	return response.RowsAffected()
}

// query appends the rows of all result sets, with "" for NULL. It reads to the end before it closes
// them, because the driver's Close would wait for the rest without regard to ctx.
func (s *session) query(ctx context.Context, rows [][]string, text string) ([][]string, error) {
	response, err := s.conn.QueryContext(ctx, text, nil)
	if err != nil {
		return rows, err
	}
	defer response.Close()
	for {
		values := make([]driver.Value, len(response.Columns()))
		for len(values) > 0 {
			if err = response.Next(values); err == io.EOF {
				break
			} else if err != nil {
				return rows, err
			}
			row := make([]string, len(values))
			for i, value := range values {
				if b, ok := value.([]byte); ok {
					row[i] = string(b)
				} else if value != nil {
					row[i] = fmt.Sprint(value)
				}
			}
			rows = append(rows, row)
		}
		sets, ok := response.(driver.RowsNextResultSet)
		if !ok || !sets.HasNextResultSet() {
			return rows, nil
		}
		if err = sets.NextResultSet(); err == io.EOF {
			return rows, nil
		} else if err != nil {
			return rows, err
		}
	}
}
