//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// servers is the environment that all rows of a measurement share.
type servers struct {
	tb          testing.TB
	nodes       []*testserver.RedisNode
	addrs       []string // of the nodes, or of their proxies
	info        []*redis.Client
	delay       time.Duration // one way
	overhead    count         // the cost of reading the counters
	counters    func() count  // replaces the Redis counters for another backend
	initialized []string      // the names of the sets that are initialized
	contending  bool          // clients that are opened now will compete for one key
}

// start starts n Redis servers, behind proxies if there is a delay.
func start(tb testing.TB, n int, delay time.Duration) *servers {
	tb.Helper()
	s := &servers{tb: tb, delay: delay}
	for range n {
		node := testserver.Redis(tb, testserver.RedisConfig("appendonly no"))
		info := redis.NewClient(&redis.Options{Addr: node.Addr, MaxRetries: -1, ContextTimeoutEnabled: true, PoolSize: 1})
		tb.Cleanup(func() { _ = info.Close() })
		s.nodes, s.info, s.addrs = append(s.nodes, node), append(s.info, info), append(s.addrs, s.clientAddr(node.Addr))
	}
	first := s.count(nil)
	s.overhead = s.count(nil).sub(first)
	return s
}

// clientAddr returns the address by which clients reach a server.
func (s *servers) clientAddr(addr string) string {
	if s.delay > 0 {
		return proxy(s.tb, addr, s.delay)
	}
	return addr
}

// roundTrip returns the median duration of a PING through a proxy, in microseconds. It exceeds
// twice the delay, because the proxy's timers fire late.
func (s *servers) roundTrip() float64 {
	s.tb.Helper()
	client := s.client(tuned(s.addrs[0]))
	var took []time.Duration
	for range 51 {
		began := time.Now()
		if err := client.Ping(s.tb.Context()).Err(); err != nil {
			s.tb.Fatal(err)
		}
		took = append(took, time.Since(began))
	}
	return percentile(took, 0.5)
}

// between returns the change in the servers' counters since an earlier reading.
func (s *servers) between(before count, commands []string) count {
	c := s.count(commands).sub(before)
	c.reads -= s.overhead.reads
	return c
}

// count holds cumulative server counters.
type count struct {
	commands, reads, writes float64
	cpu                     time.Duration
}

func (c count) sub(d count) count {
	return count{c.commands - d.commands, c.reads - d.reads, c.writes - d.writes, c.cpu - d.cpu}
}

// count reads the servers' counters, skipping servers that are down. It counts only the named
// commands, because Redis also counts the commands that scripts run.
func (s *servers) count(commands []string) count {
	if s.counters != nil {
		return s.counters()
	}
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	var sum count
	for _, c := range s.info {
		all, err := c.InfoMap(ctx, "commandstats", "stats", "cpu").Result()
		if err != nil {
			continue
		}
		for _, name := range commands {
			var calls float64
			_, _ = fmt.Sscanf(all["Commandstats"]["cmdstat_"+name], "calls=%f", &calls)
			sum.commands += calls
		}
		sum.reads += number(all["Stats"]["total_reads_processed"])
		sum.cpu += time.Duration((number(all["CPU"]["used_cpu_sys"]) + number(all["CPU"]["used_cpu_user"])) * float64(time.Second))
	}
	return sum
}

func number(text string) (n float64) {
	_, _ = fmt.Sscan(text, &n)
	return n
}

// warm establishes the clients' connections and uses each key. It retries because redsync's
// fail-fast mode cancels the connection attempts that it does not wait for.
func (s *servers) warm(r row, clients ...locks) {
	s.tb.Helper()
	var err error
	for range 5 {
		err = nil
		for _, c := range (load{locks: clients, workers: len(clients), key: keys(r, 0, false), length: time.Minute, cycles: 2}).run() {
			err = errors.Join(err, c.err)
		}
		if err == nil {
			return
		}
	}
	s.tb.Logf("%s: warm-up failed: %v", r.name, err) // failures during the measurement are reported separately
}
