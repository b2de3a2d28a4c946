// Mixed-quorum takes a lock on any two of Redis, etcd and PostgreSQL, so the failure
// of one technology does not stop locking.
//
// Start and initialize the servers once, and run it from the examples directory:
//
//	redis-server --bind 127.0.0.1 --port 7001 --save "" --daemonize yes
//	etcd --data-dir "$(mktemp -d)" --listen-client-urls http://127.0.0.1:7379 --advertise-client-urls http://127.0.0.1:7379 &
//	export PGDATA=$(mktemp -d); initdb -U postgres -A trust && pg_ctl -o "-p 7432 -k $PGDATA" start
//	export QUORUM_STORES="redis://127.0.0.1:7001?name=redis&prefix=mixed etcd://127.0.0.1:7379?name=etcd
//		postgres://postgres@127.0.0.1:7432/postgres?name=postgres&schema=mixed"
//	quorum init --yes
//	go run ./mixed-quorum
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/etcdstore"
	"github.com/quorumlock/quorum/stores/pgstore"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// The prefix and the schema separate this set of stores from those of the other examples.
var (
	redisDSN    = flag.String("redis", "redis://127.0.0.1:7001?name=redis&prefix=mixed", "Redis DSN")
	etcdDSN     = flag.String("etcd", "etcd://127.0.0.1:7379?name=etcd", "etcd DSN")
	postgresDSN = flag.String("postgres", "postgres://postgres@127.0.0.1:7432/postgres?name=postgres&schema=mixed", "PostgreSQL DSN")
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
	// Open creates the clients and requires a majority. Locker.Close closes the clients.
	stores, err := quorum.Open(ctx, []string{*redisDSN, *etcdDSN, *postgresDSN},
		redisstore.Opener(), etcdstore.Opener(), pgstore.Opener())
	if err != nil {
		return err
	}
	locks, err := quorum.New(stores)
	if err != nil {
		return err
	}
	defer locks.Close(context.Background())

	return locks.Do(ctx, "report", func(_ context.Context, lease *quorum.Lease) error {
		fmt.Println("acquired with fencing token", lease.Token())
		// Two votes are a quorum, so the third store may not have been contacted yet.
		for _, vote := range lease.Votes() {
			fmt.Printf("%s: %s\n", vote.Store, vote.Outcome)
		}
		return nil
	}, quorum.Wait(10*time.Second))
}
