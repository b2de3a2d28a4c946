// Scheduled-job sends a day's invoices once, however many machines start it. Run it
// twice to see the second run skip the job.
//
// Start and initialize the servers once, and run it from the examples directory:
//
//	for port in 7001 7002 7003; do redis-server --bind 127.0.0.1 --port $port --dir "$(mktemp -d)" --appendonly yes --daemonize yes; done
//	export QUORUM_STORES="redis://127.0.0.1:7001?name=a redis://127.0.0.1:7002?name=b redis://127.0.0.1:7003?name=c"
//	quorum init --yes
//	go run ./scheduled-job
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

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/redisstore"
)

var (
	dsns = flag.String("stores",
		"redis://127.0.0.1:7001?name=a redis://127.0.0.1:7002?name=b redis://127.0.0.1:7003?name=c",
		"space-separated Redis DSNs")
	day = flag.String("day", time.Now().UTC().Format(time.DateOnly), "day to send invoices for")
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

	// Once records the day only if the function succeeds, so another machine retries a failure.
	err = locks.Once(ctx, "invoices", *day, func(context.Context, *quorum.Lease) error {
		fmt.Println("sending invoices for", *day)
		return nil
	}, quorum.Wait(time.Hour))
	if err != nil {
		return err
	}
	fmt.Println(*day, "is complete")
	return nil
}
