//go:build linux

package mixed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// restartable is a server together with the ways in which a schedule can restart it.
type restartable struct {
	dsn      string // a namespace is appended to it
	restarts []restart
}

type restart struct {
	name string
	do   func(namespace string) error
}

func restartableRedis(t *testing.T) restartable {
	node := testserver.Redis(t, testserver.RedisConfig("appendonly no"))
	command := func(name string) error {
		client := redis.NewClient(&redis.Options{Addr: node.Addr, ReadTimeout: time.Minute})
		return errors.Join(client.Do(t.Context(), name).Err(), client.Close())
	}
	return restartable{"redis://" + node.Addr + "?prefix=", []restart{
		{"restarts empty", func(string) error { node.RestartEmpty(); return nil }},
		{"restarts with its data", func(string) error { defer node.Restart(); return command("SAVE") }},
		{"restarts from its last snapshot", func(string) error { node.Restart(); return nil }},
		{"is flushed", func(string) error { return command("FLUSHALL") }},
	}}
}

func restartableEtcd(t *testing.T) restartable {
	node := testserver.Etcd(t)
	empty := restart{"restarts empty", func(string) error { node.RestartFrom(""); return nil }}
	return restartable{"etcd://" + node.Addr + "?prefix=", []restart{
		empty, empty, {"restarts with its data", func(string) error { node.Restart(); return nil }},
	}}
}

func restartablePostgres(t *testing.T) restartable {
	node := testserver.Postgres(t)
	drop := restart{"loses its schema", func(namespace string) error {
		c, err := pgx.Connect(t.Context(), node.URL())
		if err != nil {
			return err
		}
		_, err = c.Exec(t.Context(), "drop schema if exists "+namespace+" cascade")
		return errors.Join(err, c.Close(t.Context()))
	}}
	return restartable{node.URL() + "&schema=", []restart{
		drop, drop, {"restarts without fsync", func(string) error { node.Restart(); return nil }},
	}}
}

// deployment is a set of servers on which schedules run.
type deployment struct {
	start      []func(*testing.T) restartable
	parameters string // of each DSN
	maxTTL     time.Duration
}

func TestTokensIncreaseOverRandomRestartSchedules(t *testing.T) {
	testserver.Integration(t)
	t.Parallel()
	type starters = []func(*testing.T) restartable
	for name, d := range map[string]deployment{
		"one Redis":             {starters{restartableRedis}, "", time.Second},
		"VoteAfterRestart":      {starters{restartableRedis}, "&vote_after_restart=true", time.Second},
		"three Redis":           {starters{restartableRedis, restartableRedis, restartableRedis}, "", time.Second},
		"Redis etcd PostgreSQL": {starters{restartableRedis, restartableEtcd, restartablePostgres}, "", ttl},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// A schedule mostly waits for quarantines, so a soak runs on several copies of the servers.
			copies, schedules := soak.Pick[uint64](1, 4), soak.Pick[uint64](2, 100)
			var wg sync.WaitGroup
			for first := range copies {
				wg.Go(func() {
					t.Run(fmt.Sprint(first), func(t *testing.T) {
						var servers []restartable
						for _, start := range d.start {
							servers = append(servers, start(t))
						}
						for seed := first; seed < schedules; seed += copies {
							d.runSchedule(t, servers, seed)
						}
					})
				})
			}
			wg.Wait()
		})
	}
}

// runSchedule restarts random servers three times, in half of the cases all of them. Before and
// after each restart, a new client acquires the same key.
func (d deployment) runSchedule(t *testing.T, servers []restartable, seed uint64) {
	random, namespace := rand.New(rand.NewPCG(seed, 0)), newNamespace()
	var dsns, history []string
	for _, s := range servers {
		dsns = append(dsns, s.dsn+namespace+d.parameters)
	}
	last := d.nextToken(t, dsns, random.IntN(2) == 0, true)
	for range 3 {
		spared := random.IntN(2) * (1 + random.IntN(2)) % len(servers)
		for _, i := range random.Perm(len(servers))[spared:] {
			r := servers[i].restarts[random.IntN(len(servers[i].restarts))]
			history = append(history, fmt.Sprintf("server %d %s", i, r.name))
			if err := r.do(namespace); err != nil {
				t.Fatalf("seed %d: %q: %v", seed, history, err)
			}
		}
		initialize := random.IntN(4) == 0
		token := d.nextToken(t, dsns, initialize, random.IntN(3) > 0)
		history = append(history, fmt.Sprintf("init %t, token %+d", initialize, token-last))
		if token <= last {
			t.Errorf("seed %d: token did not increase: %q", seed, history)
			return
		}
		last = token
	}
	t.Logf("seed %d: tokens increased", seed)
}

// nextToken acquires and releases a lock with a new client. With awaitAll it first waits until
// every store votes; otherwise the next restart may interrupt a quarantine.
func (d deployment) nextToken(t *testing.T, dsns []string, initialize, awaitAll bool) int64 {
	set, err := quorum.Open(t.Context(), dsns, openers...)
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	acceptance.SetUp(t, set.Members()...)
	l, err := quorum.New(set, quorum.TTL(d.maxTTL), quorum.MaxTTL(d.maxTTL), quorum.CallLimit(d.maxTTL))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(context.Background())
	if initialize {
		acceptance.Poll(t, time.Minute, "ForceInit to succeed", func() bool { return l.ForceInit(t.Context()) == nil })
	}
	var token int64
	acceptance.Poll(t, 2*time.Minute, "the lock", func() bool {
		if awaitAll && !allVote(t, l) {
			return false
		}
		lease, err := l.Acquire(t.Context(), "k", quorum.Wait(time.Minute))
		if err != nil {
			t.Log(err)
			return false
		}
		token = lease.Token()
		_ = lease.Release(t.Context())
		return true
	})
	return token
}

// allVote reports whether every store votes. It waits a while if one does not.
func allVote(t *testing.T, l *quorum.Locker) bool {
	if lease, err := l.Acquire(t.Context(), "probe", quorum.AskOrder(quorum.AllAtOnce), quorum.Wait(time.Minute)); err == nil {
		_ = lease.Release(t.Context())
	}
	status, err := l.Inspect(t.Context(), "probe")
	if err == nil && !slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool { return s.Err != nil || s.State.Quarantine }) {
		return true
	}
	<-time.After(200 * time.Millisecond)
	return false
}
