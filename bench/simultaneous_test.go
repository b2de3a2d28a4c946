//go:build linux

package bench

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"

	"github.com/quorumlock/quorum"
)

// simultaneousAttempts measures how often one of 64 clients wins a free lock when
// all try once at the same moment.
func simultaneousAttempts(b *testing.B, report *report) {
	const clients = 64
	attempts := map[string]func(s *servers) func(key string) held{
		byDefault.name: tryQuorum(quorum.QuorumAtOnce),
		firstRest.name: tryQuorum(quorum.FirstThenRest),
		allAtOnce.name: tryQuorum(quorum.AllAtOnce),
		redsyncPlain.name: func(s *servers) func(string) held {
			locks := redsync.New(s.pools()...)
			return func(key string) held {
				m := locks.NewMutex(key, redsync.WithTries(1))
				if m.Lock() != nil {
					return nil
				}
				return redsyncHeld{m}
			}
		},
	}
	rows := []row{byDefault, firstRest, allAtOnce, redsyncPlain}
	s, all := start(b, 3, oneWayDelay), map[string][]func(string) held{}
	for _, r := range rows {
		for range clients {
			all[r.name] = append(all[r.name], attempts[r.name](s))
		}
	}
	out := newTable([]column{{"Rounds with a winner", "winner", exactPercent}, {"Median time to win (ms)", "took", millis}}, "Stores", "Library")
	measure := func(stores string) {
		out.addSetting(stores, interleave(rows, 1, func(r row, _ int) sample { return stampedes(all[r.name], stores+r.name, 30) }))
	}
	measure("3 Redis servers")
	s.nodes[0].Stop()
	measure("2 of 3 Redis servers")

	d := deploy(b, true, redisBackend, postgresBackend, etcdBackend)
	var mixed []func(string) held
	for range 16 {
		mixed = append(mixed, tryLocker(d.locker(s)))
	}
	out.addSetting("Redis + PostgreSQL + etcd", interleave([]row{byDefault}, 1, func(r row, _ int) sample {
		return stampedes(mixed, r.name, 200)
	}))
	report.show("simultaneous", out)
}

// stampedes repeats stampede with new keys.
func stampedes(all []func(key string) held, prefix string, rounds int) sample {
	const warmUp = 5 // rounds in which clients connect and detect a stopped server
	rounds = planned(rounds, 0).rounds
	var won []time.Duration
	for round := range warmUp + rounds {
		if took, ok := stampede(all, fmt.Sprint(prefix, round)); ok && round >= warmUp {
			won = append(won, took)
		}
	}
	return sample{"winner": float64(len(won)) / float64(rounds), "took": percentile(won, 0.5)}
}

// stampede makes all clients try to acquire key at the same moment. It returns how
// long the winner took, if there was one.
func stampede(all []func(key string) held, key string) (first time.Duration, ok bool) {
	var mu sync.Mutex
	var group sync.WaitGroup
	gate := make(chan struct{})
	var began time.Time
	for _, try := range all {
		group.Go(func() {
			<-gate
			h := try(key)
			if h == nil {
				return
			}
			took := time.Since(began)
			mu.Lock()
			first, ok = took, true
			mu.Unlock()
			<-time.After(20 * time.Millisecond) // prevents a second winner in this round
			_ = h.Release(context.Background())
		})
	}
	began = time.Now()
	close(gate)
	group.Wait()
	return first, ok
}

func tryQuorum(order quorum.Order) func(s *servers) func(string) held {
	return func(s *servers) func(string) held { return tryLocker(s.locker(quorum.AskOrder(order))) }
}

func tryLocker(l *quorum.Locker) func(string) held {
	return func(key string) held {
		lease, err := l.TryAcquire(context.Background(), key)
		if err != nil {
			return nil
		}
		return lease
	}
}
