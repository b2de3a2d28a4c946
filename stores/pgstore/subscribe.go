package pgstore

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// This file makes a connection listen, and sends the test notification.
//
// A pooler in transaction mode leaves its server connection listening. PgBouncer logs a warning for each
// notification there, and version 1.18 crashes if one arrives while it cancels a query. Until a test has passed,
// tests therefore use channels that carry no lock notifications, and first remove earlier subscriptions.
// Behind a pooler in session mode, that costs one round trip per store. UNLISTEN after a failed test would not
// suffice, because it often reaches another server connection.

// testChannels is the number of channels for tests. With more, a test reaches fewer of a pooler's connections,
// but each channel adds an entry per role to pg_stat_statements.
const testChannels = 16

// notifySQL sends a notification, and returns the value of processSQL.
const notifySQL = `select pg_notify($1::text, $2::text)::text || ` + processSQL

func listenSQL(channel string) string { return `listen "` + channel + `"` }

// subscribe makes c listen on the store's channel. It fails unless c receives a notification that is sent through
// the store's pool. If c leads to a proxy, it waits only for patience plus a round trip.
func (s *Store) subscribe(ctx context.Context, c *pgx.Conn, patience time.Duration) (process string, err error) {
	proven := s.delivery.state.Load() == deliveryWorks
	channel, listen := s.sql.channel, listenSQL(s.sql.channel)
	if !proven {
		channel = fmt.Sprint("quorum:test:", rand.N(testChannels))
		listen = "unlisten *; " + listenSQL(channel)
	}
	began := time.Now()
	// The query returns a row if the process ID was announced by a proxy; see queryRow.
	listen += fmt.Sprint("; select 1 where pg_backend_pid() <> ", c.PgConn().PID())
	probablyProxied := s.delivery.failing() // until the query returns, only an earlier failure suggests a proxy
	result, err := s.execListen(ctx, c, listen, probablyProxied)
	if err != nil {
		return "", err
	}
	proxied, limit := result.RowsAffected() > 0, listenLimit
	if proxied {
		limit = patience + time.Since(began)
	}

	nonce := fmt.Sprint("? ", rand.Uint64())
	notify := query{text: notifySQL, args: []any{channel, nonce}, into: []any{&process}, graceful: proxied}
	if proven || proxied {
		err = s.send(ctx, listenLimit, notify)
	} else {
		// LISTEN and NOTIFY run concurrently to save a round trip. A pooler in transaction mode would forward
		// the notification while LISTEN runs, so the test would pass wrongly.
		pending := c.PgConn().Exec(ctx, listenSQL(s.sql.channel))
		err = s.send(ctx, listenLimit, notify)
		err = cmp.Or(err, pending.Close())
	}
	if err != nil {
		return "", err
	}
	if err := awaitNotification(ctx, c, nonce, limit); err != nil {
		return "", err
	}
	if proxied && !proven {
		// If watches started before this finished, every waiter would have to poll again for a missed turn.
		_, err = s.execListen(ctx, c, listenSQL(s.sql.channel), proxied)
	}
	return process, err
}

func (s *Store) execListen(ctx context.Context, c *pgx.Conn, text string, graceful bool) (pgconn.CommandTag, error) {
	ctx, end := s.statementContext(ctx, graceful)
	defer end()
	return c.Exec(ctx, text, pgx.QueryExecModeSimpleProtocol)
}

// awaitNotification returns errNotDelivered unless c receives payload within limit.
func awaitNotification(ctx context.Context, c *pgx.Conn, payload string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		switch n, err := c.WaitForNotification(ctx); {
		case err != nil && ctx.Err() == context.DeadlineExceeded:
			return errNotDelivered
		case err != nil || n.Payload == payload:
			return err
		}
	}
}
