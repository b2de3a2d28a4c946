package pgstore

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorum"
)

// This file handles idle connections that the server or a proxy has closed. A pool pings only those that
// have been idle for a second. A statement moves to another connection only if it was certainly not sent.

// errClosed means that a statement was not sent, and that the pool will not reuse its connection.
var errClosed = errors.New("the connection was closed")

// maxClosed limits the closed connections that one call skips.
const maxClosed = 100

// skipClosed calls try, which takes a connection from the pool, until that connection is open.
func skipClosed(ctx context.Context, try func() error) error {
	err := try()
	for n := 0; n < maxClosed && errors.Is(err, errClosed) && ctx.Err() == nil; n++ {
		err = try()
	}
	return err
}

// ifOpen calls send, which runs a statement on c, unless c is closed.
func (c pgxConn) ifOpen(ctx context.Context, send func() error) error {
	if err := checkOpen(ctx, c.Conn); err != nil {
		c.discard()
		return unsent(ctx, err)
	}
	err := send()
	if pgconn.SafeToRetry(err) { // pgx closes a connection after a failed write
		return unsent(ctx, err)
	}
	return err
}

// ifOpen is like [pgxConn.ifOpen]. The stdlib driver returns ErrBadConn only if it has sent nothing, but other
// drivers may also return it later.
func (c sqlConn) ifOpen(ctx context.Context, send func() error) error {
	if !c.pgx {
		return send()
	}
	err := c.Raw(func(raw any) error {
		if std, ok := raw.(*stdlib.Conn); ok {
			return checkOpen(ctx, std.Conn())
		}
		return nil
	})
	if err != nil {
		c.discard()
		return unsent(ctx, err)
	}
	if err = send(); pgconn.SafeToRetry(err) || errors.Is(err, driver.ErrBadConn) {
		return unsent(ctx, err)
	}
	return err
}

// checkOpen returns an error if the peer has closed c. Over TCP the next write would still succeed, and its
// statement would have an unknown outcome. Input may also be a notification, so a ping decides.
func checkOpen(ctx context.Context, c *pgx.Conn) error {
	if !hasInput(c.PgConn().Conn()) {
		return nil
	}
	return c.Ping(ctx)
}

// unsent returns the error of a statement that was not sent. A timeout is not errClosed, because each
// repetition would get a new one.
func unsent(ctx context.Context, cause error) error {
	if err := ctx.Err(); err != nil {
		return quorum.Undelivered(err)
	}
	return quorum.Undelivered(fmt.Errorf("%w: %w", errClosed, cause))
}
