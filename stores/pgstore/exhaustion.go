package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// This file keeps a holder's lock while the application uses every connection of a shared *sql.DB. With
// SetMaxOpenConns(10) and ten long queries, a renewal would wait until the lock had expired. It opens a temporary
// connection outside the pool instead. [pgxPool] has a similar mechanism.

// overflow opens temporary connections while the application uses every connection of a *sql.DB.
// database/sql does not expose its DSN, so the settings come from a connection of pgx's driver.
type overflow struct {
	config    atomic.Pointer[pgx.ConnConfig] // nil until the pool has supplied a connection
	copiedAt  atomic.Int64                   // the uptime at which config was last copied
	temporary chan struct{}                  // holds an element for each temporary connection
}

func newOverflow() *overflow { return &overflow{temporary: make(chan struct{}, maxTemporary)} }

// remember copies the settings of c about once a second, because the password may change.
func (o *overflow) remember(c *sql.Conn) {
	if o.config.Load() != nil && uptime()-time.Duration(o.copiedAt.Load()) < time.Second {
		return
	}
	o.copiedAt.Store(int64(uptime()))
	_ = c.Raw(func(raw any) error {
		if std, ok := raw.(*stdlib.Conn); ok {
			o.config.Store(std.Conn().Config())
		}
		return nil
	})
}

// conn returns a connection from the pool or, if that stays exhausted, a temporary one.
func (d sqlDB) conn(ctx context.Context) (conn, error) {
	for d.overflow.config.Load() != nil && d.exhausted() {
		brief, cancel := context.WithTimeout(ctx, stalledWait)
		c, err := d.connFromPool(brief)
		expired := brief.Err() != nil
		cancel()
		if err == nil || !expired || ctx.Err() != nil {
			return c, err
		}
		select {
		case d.overflow.temporary <- struct{}{}:
		default:
			continue
		}
		own, end, err := dial(ctx, d.overflow.config.Load())
		if err == nil {
			return pgxConn{own, func() { end(); <-d.overflow.temporary }}, nil
		}
		<-d.overflow.temporary
		break // the server may accept no more connections, so wait for the pool
	}
	return d.connFromPool(ctx)
}

func (d sqlDB) connFromPool(ctx context.Context) (conn, error) {
	c, err := d.checkedRequest(ctx)
	if err != nil {
		return nil, err
	}
	if d.pgx {
		d.overflow.remember(c)
	}
	return sqlConn{c, d.pgx}, nil
}

func (d sqlDB) exhausted() bool {
	stats := d.db.Stats()
	return stats.MaxOpenConnections > 0 && stats.InUse >= stats.MaxOpenConnections
}

func (p *pgxPool) exhausted() bool {
	stat := p.pool.Stat()
	return stat.AcquiredConns() >= stat.MaxConns()
}

// explainExhaustion adds the likely cause to the timeout of a call on the application's pool.
func (s *Store) explainExhaustion(ctx context.Context, err error) error {
	if s.owned != nil {
		return err
	}
	timedOut := errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil
	if !timedOut || !s.db.exhausted() {
		return err
	}
	return fmt.Errorf("the connection pool is exhausted; give the store a separate pool: %w", err)
}
