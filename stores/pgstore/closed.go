package pgstore

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// This file finds idle connections that the server or a proxy has closed. Suppose that PgBouncer restarts 100 ms
// after a call. The pool pings only connections that have been idle for a second, and TCP accepts the next write, so
// the next call would fail with an unknown outcome. However, the end of the stream is already pending on the socket,
// and looking for it takes no round trip. A failed TCP keepalive shows in the same way.

// isOpen reports whether c is still open. Pending input may also be a notification, so a ping decides.
// pgx closes a connection whose ping fails.
func isOpen(ctx context.Context, c *pgx.Conn) bool {
	return !hasInput(c.PgConn().Conn()) || c.Ping(ctx) == nil
}

// dropIfClosed removes c from its pool if it is a closed connection of pgx's driver, and reports whether it was.
func dropIfClosed(ctx context.Context, c *sql.Conn) bool {
	err := c.Raw(func(raw any) error {
		if std, ok := raw.(*stdlib.Conn); ok && !isOpen(ctx, std.Conn()) {
			return driver.ErrBadConn
		}
		return nil
	})
	return err != nil
}
