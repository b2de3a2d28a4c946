//go:build linux

package bench

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

const postgresDSN = "postgres://postgres@%s/postgres?sslmode=disable"

const advisoryLockName = "advisory lock"

var postgresBackend = backend{
	name: "PostgreSQL", dsn: postgresDSN, opener: pgstore.Opener(), contenders: 16,
	start: startPostgres,
	count: countPostgres,
	baselines: func(addr string) []row {
		return []row{
			{name: "minimal durable lock", open: func(s *servers) locks {
				if s.contending {
					return postgresLocks{postgresPool(s.tb, addr), queuedUpsert, queuedUpdate, true}
				}
				return postgresLocks{postgresPool(s.tb, addr), upsert, update, true}
			}},
			{name: advisoryLockName, open: func(s *servers) locks {
				return postgresLocks{postgresPool(s.tb, addr), "select " + advisoryLock, "select " + advisoryUnlock, false}
			}},
		}
	},
}

func postgresComparison(b *testing.B, r *report) {
	measured := postgresBackend.compare(b, r)
	r.headline.postgresOne, r.headline.postgresMany = measured[oneClientWorkload.name], measured[goroutinesWorkload.name]
}

// The minimal durable lock is an upsert that increments a fencing token, and an
// update that commits asynchronously, as quorum's release does. Under contention
// its clients queue on an advisory lock within the same statements.
const (
	advisoryLock   = "pg_advisory_lock(hashtextextended($1, 0))"
	advisoryUnlock = "pg_advisory_unlock(hashtextextended($1, 0))"

	insert     = "insert into baseline as b select $1::text, $2::text, 1, clock_timestamp() + interval '10 s'"
	onConflict = ` on conflict (name) do update set owner = excluded.owner, token = b.token + 1, expires = excluded.expires
		where b.owner is null or b.expires < clock_timestamp() returning token`
	upsert       = insert + onConflict
	update       = "update baseline set owner = null where name = $1 and owner = $2 returning set_config('synchronous_commit', 'off', true)"
	queuedUpsert = insert + " from " + advisoryLock + onConflict
	queuedUpdate = update + ", " + advisoryUnlock
)

func startPostgres(tb testing.TB, manyClients bool) string {
	connections := "max_connections = 100" // PostgreSQL's default
	if manyClients {
		connections = "max_connections = 500"
	}
	addr := testserver.Postgres(tb, testserver.PostgresConfig(
		connections, "fsync = on", "shared_buffers = 128MB", "shared_preload_libraries = 'pg_stat_statements'")).Addr
	_, err := postgresPool(tb, addr).Exec(tb.Context(), `create extension pg_stat_statements;
		create table baseline (name text primary key, owner text, token bigint, expires timestamptz)`)
	if err != nil {
		tb.Fatal(err)
	}
	return addr
}

func postgresPool(tb testing.TB, addr string) *pgxpool.Pool {
	pool, err := pgxpool.New(tb.Context(), fmt.Sprintf(postgresDSN, addr)+"&pool_max_conns=16")
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(pool.Close)
	return pool
}

// countPostgres counts top-level statements and the transactions that wrote.
func countPostgres(tb testing.TB, addr string) (c count) {
	conn, err := pgx.Connect(tb.Context(), fmt.Sprintf(postgresDSN, addr))
	if err != nil {
		tb.Fatal(err)
	}
	defer conn.Close(tb.Context())
	var pids []int32
	err = conn.QueryRow(tb.Context(), `select (select coalesce(sum(calls), 0)::float8 from pg_stat_statements(false)),
		pg_snapshot_xmax(pg_current_snapshot())::text::float8,
		array(select pid from pg_stat_activity where pid <> pg_backend_pid())`).Scan(&c.commands, &c.writes, &pids)
	if err != nil {
		tb.Fatal(err)
	}
	for _, pid := range pids {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", pid)) // only Linux has it
		c.cpu += time.Duration(number(string(stat)))
	}
	return c
}

// postgresLocks are locks that consist of two prepared statements on one connection.
type postgresLocks struct {
	pool         *pgxpool.Pool
	lock, unlock string
	hasOwner     bool // the statements take an owner ID after the key
}

func (p postgresLocks) acquire(ctx context.Context, key string) (held, error) {
	conn, err := p.pool.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	args := []any{key}
	if p.hasOwner {
		args = append(args, rand.Text())
	}
	// pgx closes the connection of a canceled statement, and the next round would
	// measure reconnecting.
	exec := func(ctx context.Context, sql string) error {
		tag, err := conn.Exec(context.WithoutCancel(ctx), sql, args...)
		if err == nil && tag.RowsAffected() != 1 {
			err = fmt.Errorf("%q is held by another owner", key)
		}
		if err != nil {
			_ = conn.Conn().Close(ctx) // frees the advisory lock
		}
		return err
	}
	if err := exec(ctx, p.lock); err != nil {
		conn.Release()
		return nil, err
	}
	return releaseFunc(func(ctx context.Context) error {
		defer conn.Release()
		return exec(ctx, p.unlock)
	}), nil
}
