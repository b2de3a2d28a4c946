package pgstore

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorum/internal/storekit/sqlpool"
)

// database is what a store needs from a pgx pool or a *sql.DB.
type database interface {
	// conn returns a connection for one call. If it fails, nothing was sent.
	conn(ctx context.Context) (conn, error)
	// dial returns a new connection outside the pool, and a function that closes it.
	dial(ctx context.Context) (*pgx.Conn, func(), error)
	// stats counts the open connections.
	stats() (idle, busy int)
	// pingIdle closes the idle connections that do not respond before ctx is done.
	pingIdle(ctx context.Context)
	// reset closes the idle connections, and if possible the others once they are idle.
	reset()
}

// conn is a connection for one call. If it is closed before a statement is sent, row and script return errClosed.
type conn interface {
	row(ctx context.Context, q query) error
	// script runs statements without arguments in one transaction.
	script(ctx context.Context, text string) error
	// discard prevents reuse of the connection. The caller must still call done.
	discard()
	done()
}

// dial opens a connection outside any pool.
func dial(ctx context.Context, config *pgx.ConnConfig) (*pgx.Conn, func(), error) {
	c, err := connectWithoutHandler(ctx, config.Copy())
	if err != nil {
		return nil, nil, err
	}
	return c, func() { closeWithTimeout(c) }, nil
}

// connectWithoutHandler removes the notification handler from config, and connects. That handler would deliver
// notifications to the application or to another connection.
func connectWithoutHandler(ctx context.Context, config *pgx.ConnConfig) (*pgx.Conn, error) {
	if options := config.Connect2Options; options != nil { // ConnectConfig panics on such a configuration
		options.OnNotification = nil
		return pgx.Connect2(ctx, config.ConnString(), *options)
	}
	config.OnNotification = nil
	return pgx.ConnectConfig(ctx, config)
}

// session is the store's state in a pgx connection.
type session struct {
	frequent int  // the number of frequent queries so far
	prepares bool // whether they use prepared statements
}

const (
	sessionKey = "github.com/quorumlock/quorum/stores/pgstore"
	// prepareAfter is the number of frequent queries after which preparing them is likely to
	// repay its extra round trips.
	prepareAfter = 32
)

// queryRow runs q on a pgx connection.
//
// It names its mode, whatever the connection's default is. Exec takes one round trip and is
// safe behind a pooler in transaction mode. Statements are prepared only if the connection
// is configured to do so and is tied to one server process. A pooler announces a process ID
// of its own, because it has to route cancel requests.
func queryRow(ctx context.Context, c *pgx.Conn, q query) error {
	run := func(mode pgx.QueryExecMode) error {
		return c.QueryRow(ctx, q.text, append([]any{mode}, q.args...)...).Scan(q.into...)
	}
	if !q.frequent {
		return run(pgx.QueryExecModeExec)
	}
	state, ok := c.PgConn().CustomData()[sessionKey].(*session)
	if !ok {
		state = new(session)
		c.PgConn().CustomData()[sessionKey] = state
	}
	state.frequent++
	if state.frequent == prepareAfter {
		if config := c.Config(); config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement && config.StatementCacheCapacity > 0 {
			err := c.QueryRow(ctx, "select pg_backend_pid() = $1::bigint", pgx.QueryExecModeExec, int64(c.PgConn().PID())).Scan(&state.prepares)
			if err != nil {
				return err
			}
		}
	}
	if state.prepares {
		err := run(pgx.QueryExecModeCacheStatement)
		if code := stateOf(err); code != "26000" && code != "42P05" {
			return err
		}
		state.prepares = false // something else manages this session's statements, such as DISCARD ALL
	}
	return run(pgx.QueryExecModeExec)
}

// pgxPool is a [database] on a pgx pool.
type pgxPool struct {
	pool   func() *pgxpool.Pool
	app    *pgxpool.Pool // the application's pool, or nil; see poolFor
	hedges bool          // the pool uses a hostOrder
}

func (p *pgxPool) conn(ctx context.Context) (conn, error) {
	for pool := p.pool(); ; {
		attempt, cancel := ctx, func() {}
		if p.hedges && pool.Stat().IdleConns() == 0 {
			attempt, cancel = context.WithTimeout(ctx, hedgeDelay)
		}
		c, err := pool.Acquire(attempt)
		expired := attempt.Err() != nil
		cancel()
		if err == nil {
			return pgxConn{c.Conn(), c.Release}, nil
		}
		if p.app != nil && pool != p.app && atConnectionLimit(err) {
			noteRejection(p.app)
			if pool = p.pool(); pool == p.app {
				continue
			}
		}
		if !expired || ctx.Err() != nil {
			return nil, err
		}
	}
}

func (p *pgxPool) dial(ctx context.Context) (*pgx.Conn, func(), error) {
	config := p.pool().Config()
	if config.BeforeConnect != nil { // it may set a short-lived password
		if err := config.BeforeConnect(ctx, config.ConnConfig); err != nil {
			return nil, nil, err
		}
	}
	return dial(ctx, config.ConnConfig)
}

func (p *pgxPool) stats() (idle, busy int) {
	stat := p.pool().Stat()
	return int(stat.IdleConns()), int(stat.AcquiredConns())
}

func (p *pgxPool) pingIdle(ctx context.Context) {
	var all sync.WaitGroup
	for _, c := range p.pool().AcquireAllIdle(ctx) {
		all.Go(func() {
			defer c.Release()
			if c.Ping(ctx) != nil {
				// Otherwise pgx keeps the slot for 15 s while it waits for the server to close.
				_ = c.Conn().PgConn().Conn().Close()
			}
		})
	}
	all.Wait()
}

// freeingSlot extends a BeforeClose hook, which may be nil. After a timeout, pgx would keep the connection's slot for
// 15 s while it waits for the server, so a gateway that drops connections silently could block a small pool.
func freeingSlot(hook func(*pgx.Conn)) func(*pgx.Conn) {
	return func(c *pgx.Conn) {
		if socket := c.PgConn().Conn(); c.IsClosed() {
			time.AfterFunc(closeLimit, func() { _ = socket.Close() }) // exits when the socket is closed
		}
		if hook != nil {
			hook(c)
		}
	}
}

// reset leaves out the second pool of an application, whose connections are about to expire anyway.
func (p *pgxPool) reset() { cmp.Or(p.app, p.pool()).Reset() }

type pgxConn struct {
	*pgx.Conn
	release func()
}

func (c pgxConn) row(ctx context.Context, q query) error {
	return c.ifOpen(ctx, func() error { return queryRow(ctx, c.Conn, q) })
}

func (c pgxConn) script(ctx context.Context, text string) error {
	return c.ifOpen(ctx, func() error {
		_, err := c.Exec(ctx, text, pgx.QueryExecModeSimpleProtocol)
		return err
	})
}

func (c pgxConn) discard() { closeWithTimeout(c.Conn) }
func (c pgxConn) done()    { c.release() }

// sqlDB is a [database] on a *sql.DB.
type sqlDB struct {
	db      *sqlpool.Pool
	pgx     bool         // the driver is pgx's
	checked *atomic.Bool // it does not appear to draw on a pgx pool
}

// dial copies the settings of a connection from the pool, because database/sql does not expose its DSN.
func (d sqlDB) dial(ctx context.Context) (*pgx.Conn, func(), error) {
	c, done, err := d.db.Conn(ctx)
	if err != nil {
		return nil, nil, err
	}
	var config *pgx.ConnConfig
	err = c.Raw(func(raw any) error {
		std, ok := raw.(*stdlib.Conn)
		if !ok {
			return errors.ErrUnsupported
		}
		config = std.Conn().Config()
		return nil
	})
	done()
	if err != nil {
		return nil, nil, err
	}
	return dial(ctx, config)
}

func (d sqlDB) stats() (idle, busy int) {
	stats := d.db.Stats()
	return stats.Idle, stats.InUse
}

func (d sqlDB) pingIdle(ctx context.Context) {
	d.eachIdle(ctx, func(c sqlConn) { _ = c.PingContext(ctx) })
}

func (d sqlDB) reset() {
	// database/sql may ping a connection before returning it, and closes it on a timeout.
	ctx, cancel := context.WithTimeout(context.Background(), stalledWait)
	defer cancel()
	d.eachIdle(ctx, sqlConn.discard)
}

// eachIdle calls f concurrently for as many connections as are idle.
func (d sqlDB) eachIdle(ctx context.Context, f func(sqlConn)) {
	var all sync.WaitGroup
	for range d.db.Stats().Idle {
		all.Go(func() {
			if c, done, err := d.db.Conn(ctx); err == nil {
				f(sqlConn{c, d.pgx, done})
				done()
			}
		})
	}
	all.Wait()
}

type sqlConn struct {
	*sql.Conn
	pgx     bool
	release func()
}

func (c sqlConn) row(ctx context.Context, q query) error {
	if c.pgx {
		q.args = append([]any{pgx.QueryExecModeExec}, q.args...) // see queryRow
	}
	return c.ifOpen(ctx, func() error { return c.QueryRowContext(ctx, q.text, q.args...).Scan(q.into...) })
}

func (c sqlConn) script(ctx context.Context, text string) error {
	var args []any
	if c.pgx {
		args = []any{pgx.QueryExecModeSimpleProtocol}
	}
	return c.ifOpen(ctx, func() error {
		_, err := c.ExecContext(ctx, text, args...)
		return err
	})
}

func (c sqlConn) discard() { _ = c.Raw(func(any) error { return driver.ErrBadConn }) }
func (c sqlConn) done()    { c.release() }
