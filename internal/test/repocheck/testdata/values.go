// This program reads and writes a lock value and Once ticks. It is compiled against both the
// latest release and the current source.
//
// Usage: values DSN init | get | swap VALUE | once TICK... | ticks
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/consulstore"
	"github.com/quorumlock/quorum/stores/dynamostore"
	"github.com/quorumlock/quorum/stores/etcdstore"
	"github.com/quorumlock/quorum/stores/filestore"
	"github.com/quorumlock/quorum/stores/kubestore"
	"github.com/quorumlock/quorum/stores/mongostore"
	"github.com/quorumlock/quorum/stores/mysqlstore"
	"github.com/quorumlock/quorum/stores/pgstore"
	"github.com/quorumlock/quorum/stores/redisstore"
	"github.com/quorumlock/quorum/stores/sqlitestore"
)

const key = "report"

var openers = []quorum.Opener{
	consulstore.Opener(), dynamostore.Opener(), etcdstore.Opener(), filestore.Opener(), kubestore.Opener(),
	mongostore.Opener(), mysqlstore.Opener(), pgstore.Opener(), redisstore.Opener(), sqlitestore.Opener(),
}

func main() {
	ctx := context.Background() // the test ends a program that hangs
	store, err := quorum.Open(ctx, os.Args[1:2], openers...)
	if err != nil {
		log.Fatal(err)
	}
	locks, err := quorum.New(store, quorum.CallLimit(10*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(run(ctx, locks, os.Args[2], os.Args[3:]), locks.Close(ctx)); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, locks *quorum.Locker, operation string, args []string) error {
	switch operation {
	case "init":
		return locks.Init(ctx)
	case "get":
		value, err := locks.Value(ctx, key)
		fmt.Print(value)
		return err
	case "swap":
		return locks.Do(ctx, key, func(ctx context.Context, lease *quorum.Lease) error {
			previous, err := lease.Value(ctx)
			fmt.Print(previous)
			return errors.Join(err, lease.SetValue(ctx, args[0]))
		})
	case "once":
		for _, tick := range args {
			err := locks.Once(ctx, key, tick, func(context.Context, *quorum.Lease) error {
				fmt.Print("ran")
				return nil
			})
			if errors.Is(err, quorum.ErrTickTooOld) {
				fmt.Print("too old")
			} else if err != nil {
				return err
			}
		}
		return nil
	case "ticks":
		ticks, err := locks.Ticks(ctx, key)
		slices.Sort(ticks)
		fmt.Print(ticks)
		return err
	}
	return fmt.Errorf("unknown operation %q", operation)
}
