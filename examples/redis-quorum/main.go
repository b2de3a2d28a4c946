// Redis-quorum takes a lock on a majority of three Redis servers, through go-redis
// clients that the program owns.
//
// Start and initialize the servers once, and run it from the examples directory:
//
//	for port in 7001 7002 7003; do redis-server --bind 127.0.0.1 --port $port --save "" --daemonize yes; done
//	export QUORUM_STORES="redis://127.0.0.1:7001?name=a redis://127.0.0.1:7002?name=b redis://127.0.0.1:7003?name=c"
//	quorum init --yes
//	go run ./redis-quorum
package main

import (
	"context"
	"errors"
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
	"github.com/redis/go-redis/v9"
)

var addrs = flag.String("redis", "127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003", "space-separated Redis addresses")

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	var stores []quorum.Store
	for i, addr := range strings.Fields(*addrs) {
		// quorum handles retries and sets a deadline on each request.
		client := redis.NewClient(&redis.Options{Addr: addr, MaxRetries: -1, ContextTimeoutEnabled: true})
		defer client.Close()

		// Every process must use the same store names, here a, b and c.
		store, err := redisstore.New(string(rune('a'+i)), client)
		if err != nil {
			return err
		}
		stores = append(stores, store)
	}
	combined, err := quorum.Combine(quorum.Consensus(), stores...)
	if err != nil {
		return err
	}
	locks, err := quorum.New(combined)
	if err != nil {
		return err
	}
	defer locks.Close(context.Background())

	err = locks.Do(ctx, "report", func(ctx context.Context, lease *quorum.Lease) error {
		// Pass ctx to your work. It is canceled if the lock is lost.
		fmt.Println("acquired with fencing token", lease.Token())
		return nil
	}, quorum.Wait(10*time.Second))
	if errors.Is(err, quorum.ErrHeld) {
		fmt.Println("another process is running the report")
		return nil
	}
	return err
}
