package sqlitestore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// The store may share its connections with the application, but needs other settings. For example, with the
// application's busy_timeout of 30 s, a call with a timeout of one second would block inside SQLite, where it cannot
// be canceled. Each call therefore changes the settings that it needs, waits for locks itself, and restores the
// settings afterward.

// Levels of PRAGMA synchronous.
const (
	normal = 1
	full   = 2
)

// connection is a connection to the database, for one call.
type connection struct {
	conn *sql.Conn
	// ctx is the call's context without cancellation. No statement waits for a lock, and
	// interrupting one would leave its outcome unknown.
	ctx     context.Context
	restore []string // statements that restore the connection's own settings
	syncs   bool     // commits wait for the disk
	broken  bool     // the connection must not be used again
}

// connect takes a connection and sets busy_timeout to 0 for the call, because SQLite's own wait
// cannot be canceled.
func (f *file) connect(ctx context.Context) (*connection, error) {
	c := &connection{ctx: context.WithoutCancel(ctx)}
	err := retryBusy(ctx, func() (err error) {
		c.conn, err = f.db.Conn(ctx) // opening a connection may need a lock
		return err
	})
	if stats := f.db.Stats(); err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("waiting for one of the %d connections of the *sql.DB, of which %d are in use: %w",
			stats.MaxOpenConnections, stats.InUse, err)
	}
	if err != nil {
		return nil, err
	}
	err = c.set("busy_timeout", func(int) int { return 0 })
	if err == nil && runtime.GOOS == "darwin" { // its fsync(2) leaves data in the drive's cache
		err = c.set("fullfsync", func(int) int { return 1 })
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// set changes a setting until the end of the call.
func (c *connection) set(pragma string, want func(have int) int) error {
	var have int
	err := c.conn.QueryRowContext(c.ctx, "PRAGMA "+pragma).Scan(&have)
	if to := want(have); err == nil && to != have {
		c.restore = append(c.restore, fmt.Sprintf("PRAGMA %s = %d", pragma, have))
		err = c.exec(fmt.Sprintf("PRAGMA %s = %d", pragma, to))
	}
	return err
}

func (c *connection) exec(query string, args ...any) error {
	_, err := c.conn.ExecContext(c.ctx, query, args...)
	return err
}

func (c *connection) close() {
	for _, setting := range c.restore {
		if err := c.exec(setting); err != nil {
			c.broken = true
		}
	}
	c.restore = nil
	if c.broken {
		_ = c.conn.Raw(func(any) error { return driver.ErrBadConn })
	}
	_ = c.conn.Close()
}

// read calls query, which reads tables outside a transaction, until the database is not locked.
// It reports a table as missing only if that is true. SQLite also does so if the connection's cached
// schema is older than the table, and a lock prevents it from checking the file.
func (c *connection) read(ctx context.Context, query func() error) error {
	return retryBusy(ctx, func() error {
		err := query()
		if err == nil || !strings.Contains(err.Error(), noTable) {
			return err
		}
		if err := c.exec("SELECT count(*) FROM main.sqlite_schema"); err != nil { // reloads the schema
			return err
		}
		return query()
	})
}

// begin starts a write transaction. SQLite allows one at a time.
func (c *connection) begin(ctx context.Context) error {
	return retryBusy(ctx, func() error { return c.exec("BEGIN IMMEDIATE") })
}

// commit commits the transaction. Outside WAL mode it waits for all readers. noEffect reports that
// a failed commit modified nothing, as after a timeout.
func (c *connection) commit(ctx context.Context) (noEffect bool, err error) {
	err = retryBusy(ctx, func() error { return c.exec("COMMIT") })
	if err != nil {
		noEffect = isBusy(err)
		c.rollback()
	}
	return noEffect, err
}

// rollback aborts the transaction, unless SQLite already has.
func (c *connection) rollback() {
	if err := c.exec("ROLLBACK"); err != nil && !strings.Contains(err.Error(), "no transaction is active") {
		c.broken = true // closing the connection rolls back
	}
}

// Backoff between attempts to get a SQLite lock. There is no notification when one is released.
const (
	firstPause   = 50 * time.Microsecond
	longestPause = 5 * time.Millisecond
)

// retryBusy retries f while the database is locked, until ctx is canceled.
func retryBusy(ctx context.Context, f func() error) error {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := f()
		if err == nil || !isBusy(err) {
			return err
		}
		if !delay.Sleep(ctx, pause/2+rand.N(pause/2)) {
			return fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

// waitForDisk makes the call's commits durable.
func (c *connection) waitForDisk() error {
	c.syncs = true
	return c.set("synchronous", func(have int) int { return max(have, full) })
}
