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
// notification there, and can crash if one arrives while it cancels a query; see grace.go. Until a test has passed,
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
// the store's pool. If c leads to a proxy, await decides how long to wait.
func (s *Store) subscribe(ctx context.Context, c *pgx.Conn, await proxyWait) (process string, err error) {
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
	proxied := result.RowsAffected() > 0

	test := testNotification{conn: c, payload: fmt.Sprint("? ", rand.Uint64()), roundTrip: time.Since(began)}
	notify := query{text: notifySQL, args: []any{channel, test.payload}, into: []any{&process}, graceful: proxied}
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
	if !proxied {
		return process, test.await(ctx, listenLimit)
	}
	if err := await(ctx, test); err != nil {
		return "", err
	}
	if !proven {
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

// testNotification is a notification that has been sent, and that conn should receive.
type testNotification struct {
	conn      *pgx.Conn
	payload   string
	roundTrip time.Duration
}

// proxyWait waits for a test notification that a proxy may never deliver.
type proxyWait func(context.Context, testNotification) error

// await returns errNotDelivered unless the notification arrives within patience plus a round trip.
// It may then be called again.
func (t testNotification) await(ctx context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience+t.roundTrip)
	defer cancel()
	defer interruptReads(ctx, t.conn)()
	for {
		switch n, err := t.conn.WaitForNotification(context.Background()); {
		case err != nil && ctx.Err() == context.DeadlineExceeded:
			return errNotDelivered
		case err != nil || n.Payload == t.payload:
			return err
		}
	}
}
