// Leader-election campaigns for leadership until it is interrupted. Run it in several
// terminals and stop the leader to see another process take over.
//
// Start and initialize the servers once, and run it from the examples directory:
//
//	for port in 7001 7002 7003; do redis-server --bind 127.0.0.1 --port $port --save "" --daemonize yes; done
//	export QUORUM_STORES="redis://127.0.0.1:7001?name=a redis://127.0.0.1:7002?name=b redis://127.0.0.1:7003?name=c"
//	quorum init --yes
//	go run ./leader-election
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

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/redisstore"
)

var (
	dsns = flag.String("stores",
		"redis://127.0.0.1:7001?name=a redis://127.0.0.1:7002?name=b redis://127.0.0.1:7003?name=c",
		"space-separated Redis DSNs")
	name = flag.String("name", fmt.Sprint("worker-", os.Getpid()), "name that Locker.Leader reports for this process")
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
	stores, err := quorum.Open(ctx, strings.Fields(*dsns), redisstore.Opener())
	if err != nil {
		return err
	}
	locks, err := quorum.New(stores)
	if err != nil {
		return err
	}
	defer locks.Close(context.Background())

	fmt.Println(*name, "is a candidate")
	return locks.Elect(ctx, "scheduler", func(ctx context.Context, lease *quorum.Lease) error {
		fmt.Println(*name, "is the leader with fencing token", lease.Token())
		<-ctx.Done() // The leader's work must stop when ctx is canceled.
		fmt.Println(*name, "stepped down")
		return nil
	}, quorum.Label(*name))
}
