// This client repeatedly acquires one lock, occasionally as a reader. It is also compiled against
// the last release, so it must use only the API that both have.
//
// Each input line lists the stores to switch to; " > " separates the old and new stores during a
// change. The client prints a line when it switches, when it has closed the previous stores, for
// each lock that it held and for each failed attempt.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// quiet discards go-redis's logs about unavailable servers.
type quiet struct{}

func (quiet) Printf(context.Context, string, ...any) {}

// settings is a list of stores and the Lockers created for it. The last Locker acquires the locks.
type settings struct {
	line    string
	lockers []*quorum.Locker
}

func main() {
	redis.SetLogger(quiet{})
	ctx := context.Background()
	var present atomic.Pointer[settings]
	ready := make(chan struct{})
	go func() { // ends with the process
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			if present.Swap(open(ctx, lines.Text())) == nil {
				close(ready)
			}
		}
		os.Exit(0)
	}()
	<-ready
	last := (*settings)(nil)
	for n := 1; ; n++ {
		use := present.Load()
		if use != last {
			fmt.Println("uses", use.line)
			go func(old *settings) { // ends after a second
				old.close(ctx)
				fmt.Println("moved", use.line)
			}(last)
			last = use
		}
		options := []quorum.Option{quorum.Wait(time.Second)}
		if n%4 == 0 {
			options = append(options, quorum.Shared())
		}
		lease, err := use.lockers[len(use.lockers)-1].Acquire(ctx, "job", options...)
		switch {
		case errors.Is(err, quorum.ErrMismatch):
			fmt.Println("mismatch")
		case err != nil:
			fmt.Println("failed", strings.ReplaceAll(err.Error(), "\n", " "))
		default:
			hold(lease)
			_ = lease.Release(ctx)
			continue
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// hold prints an interval in which the lock was certainly held: it reads the clock before it
// checks that the lease is valid.
func hold(lease *quorum.Lease) {
	var from, until clock.Instant
	for range 3 {
		now := clock.Machine().Now()
		if lease.Err() != nil {
			break
		}
		if from == 0 {
			from = now
		}
		until = now
		time.Sleep(2 * time.Millisecond)
	}
	if from > 0 {
		fmt.Println("held", int64(from), int64(until), lease.Token(), lease.Mode() == quorum.ModeShared)
	}
}

// close stops the Lockers' background work, which would otherwise bind a wiped and reused server
// to their set.
func (s *settings) close(ctx context.Context) {
	if s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, l := range s.lockers {
		_ = l.Close(ctx)
	}
}

func open(ctx context.Context, line string) *settings {
	var options []quorum.Option
	for i, option := range []func(time.Duration) quorum.Option{quorum.TTL, quorum.MaxTTL} {
		d, err := time.ParseDuration(os.Args[1+i])
		if err != nil {
			log.Fatal(err)
		}
		options = append(options, option(d))
	}
	all := &settings{line: line}
	for side := range strings.SplitSeq(line, " > ") {
		stores, err := quorum.Open(ctx, strings.Fields(side), redisstore.Opener())
		if err != nil {
			log.Fatal(err)
		}
		locks, err := quorum.New(stores, options...)
		if err != nil {
			log.Fatal(err)
		}
		all.lockers = append(all.lockers, locks)
	}
	if len(all.lockers) > 1 {
		between, err := quorum.Between(all.lockers[0], all.lockers[1])
		if err != nil {
			log.Fatal(err)
		}
		all.lockers = append(all.lockers, between)
	}
	return all
}
