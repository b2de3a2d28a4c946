package pgstore

import (
	"context"
	"net/url"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorum/internal/storekit/credentials"
)

// credentialFields are the parts of a DSN that can be rotated, in addition to the password.
var credentialFields = credentials.Fields{
	User: true, Locate: locate, Parameters: []string{"password", "passfile", "sslcert", "sslkey", "sslpassword", "sslrootcert"},
}

// locateSQL identifies a running server and a database. Copies of a server share its system identifier, but not
// its start time. The search path is irrelevant, because every statement of the store names the DSN's schema.
const locateSQL = `select concat_ws(' ', system_identifier, extract(epoch from pg_catalog.pg_postmaster_start_time()), pg_catalog.current_database())
	from pg_catalog.pg_control_system()`

// locate implements [credentials.Fields.Locate]. A pooler can select the server or the database by the user:
// Supavisor sends app.blue and app.green to different projects.
func locate(ctx context.Context, dsn *url.URL) (id string, err error) {
	config, err := parseConfig(*dsn)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*config.ConnConfig.ConnectTimeout) // for the login and the query
	defer cancel()
	c, err := pgx.ConnectConfig(ctx, config.ConnConfig)
	if err != nil {
		return "", withRemedy(err)
	}
	defer c.Close(ctx)
	err = c.QueryRow(ctx, locateSQL, pgx.QueryExecModeExec).Scan(&id)
	return id, err
}

// loginPause applies a [credentials.Pause] to the connections of a pool. It is a tracer, because pgx has no
// other hook for a connection that fails.
type loginPause struct{ pause credentials.Pause }

// begin returns the latest rejection if the login of c must wait.
func (l *loginPause) begin(c *pgx.ConnConfig) error {
	c.Tracer = l
	return l.pause.Begin(c.ConnString() + " " + c.Password) // the password may come from a file
}

func (l *loginPause) TraceConnectEnd(_ context.Context, result pgx.TraceConnectEndData) {
	l.pause.End(result.Err, loginRejected(result.Err))
}

func (*loginPause) TraceConnectStart(ctx context.Context, _ pgx.TraceConnectStartData) context.Context {
	return ctx
}

func (*loginPause) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return ctx
}

func (*loginPause) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}
