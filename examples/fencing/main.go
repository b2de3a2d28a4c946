// Fencing shows PostgreSQL rejecting the write of a process that lost its Redis lock
// during a pause.
//
// Start and initialize the servers once, and run it from the examples directory:
//
//	for port in 7001 7002 7003; do redis-server --bind 127.0.0.1 --port $port --save "" --daemonize yes; done
//	export PGDATA=$(mktemp -d); initdb -U postgres -A trust && pg_ctl -o "-p 7432 -k $PGDATA" start
//	export QUORUM_STORES="redis://127.0.0.1:7001?name=a redis://127.0.0.1:7002?name=b redis://127.0.0.1:7003?name=c"
//	quorum init --yes
//	go run ./fencing
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/redisstore"
)

var (
	dsns = flag.String("stores",
		"redis://127.0.0.1:7001?name=a redis://127.0.0.1:7002?name=b redis://127.0.0.1:7003?name=c",
		"space-separated Redis DSNs")
	database = flag.String("postgres", "postgres://postgres@127.0.0.1:7432/postgres", "DSN of the application database")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	db, err := pgx.Connect(ctx, *database)
	if err != nil {
		return err
	}
	defer db.Close(context.Background())
	_, err = db.Exec(ctx, `CREATE TEMPORARY TABLE report (id int PRIMARY KEY, body text, fence bigint NOT NULL DEFAULT 0);
		INSERT INTO report (id) VALUES (1)`)
	if err != nil {
		return err
	}

	stores, err := quorum.Open(ctx, strings.Fields(*dsns), redisstore.Opener())
	if err != nil {
		return err
	}
	locks, err := quorum.New(stores)
	if err != nil {
		return err
	}
	defer locks.Close(context.Background())

	// NoRenew imitates a paused process, whose lease expires after the TTL.
	paused, err := locks.Acquire(ctx, "report", quorum.TTL(2*time.Second), quorum.NoRenew())
	if err != nil {
		return err
	}
	err = locks.Do(ctx, "report", func(ctx context.Context, lease *quorum.Lease) error {
		return write(ctx, db, "second holder", lease.Token())
	})
	if err != nil {
		return err
	}
	// The first holder resumes without noticing that its lease has expired.
	return write(ctx, db, "first holder", paused.Token())
}

// write checks the fencing token and updates the row in one atomic statement.
func write(ctx context.Context, db *pgx.Conn, body string, token int64) error {
	tag, err := db.Exec(ctx, `UPDATE report SET body = $1, fence = $2 WHERE id = 1 AND fence <= $2`, body, token)
	if err != nil {
		return err
	}
	if tag.RowsAffected() == 0 {
		fmt.Printf("%s: rejected, token %d is stale\n", body, token)
		return nil
	}
	fmt.Printf("%s: accepted with token %d\n", body, token)
	return nil
}
