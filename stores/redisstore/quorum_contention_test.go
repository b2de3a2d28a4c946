//go:build unix && !race

package redisstore_test

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// combine returns a quorum with dedicated clients, as another process would have.
func combine(t *testing.T, addrs []string) *quorum.CombinedStore {
	t.Helper()
	var members []quorum.Store
	for i, addr := range addrs {
		members = append(members, named(t, "node"+strconv.Itoa(i), addr))
	}
	set, err := quorum.Combine(quorum.Consensus(), members...)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// prompt is a store whose requests never linger.
type prompt struct{ *redisstore.Store }

func (p prompt) Limits() quorum.Limits {
	limits := p.Store.Limits()
	limits.Lingers = false
	return limits
}

// Workers in four processes contend for one lock. They must be served in request order, with few
// scripts per node: one each to join the queue, acquire and release. Lingering adds one to register the
// waiter. If a loaded machine prolongs the hold, it adds two more: the push and the rejected request.
func TestFairnessAcrossProcesses(t *testing.T) {
	for _, row := range []struct {
		name                    string
		workers, rounds, stores int // workers is per process
		order                   quorum.Order
		lingers                 bool
		most                    float64 // commands per node and acquisition: twice the expected number
	}{
		{"16 workers on 3 stores", 4, soak.Pick(50, 200), 3, quorum.InOrder, true, 2 * (3 + 3)},
		{"8 workers on 1 store", 2, soak.Pick(40, 80), 1, quorum.InOrder, true, 2 * (3 + 3)},
		{"64 workers on 5 stores without lingering", 16, 10, 5, quorum.InOrder, false, 2 * 3},
		{"16 workers on 3 stores with AllAtOnce", 4, soak.Pick(20, 40), 3, quorum.AllAtOnce, true, 2 * (4 + 3)},
	} {
		t.Run(row.name, func(t *testing.T) {
			soak := acceptance.Soak{
				Processes: 4, Workers: row.workers, Rounds: row.rounds,
				Options: []quorum.Option{
					quorum.TTL(30 * time.Second), quorum.MaxTTL(30 * time.Second), quorum.CallLimit(10 * time.Second), quorum.AskOrder(row.order),
				},
				Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
					set := combine(t, addrs)
					if row.lingers {
						return set, nil
					}
					var members []quorum.Store
					for _, m := range set.Members() {
						members = append(members, prompt{m.(*redisstore.Store)})
					}
					return quorum.Combine(quorum.Consensus(), members...)
				},
			}
			waiters := soak.Processes * soak.Workers
			var clients []*redis.Client
			if !acceptance.Worker() {
				for range row.stores {
					node := testserver.Redis(t)
					soak.DSNs, clients = append(soak.DSNs, node.Addr), append(clients, client(t, node.Addr))
				}
			}
			// Load delays responses and adds commands, so the minimum of several runs is used.
			least := math.Inf(1)
			for try := 0; try < 3 && least > row.most; try++ {
				soak.InjectFaults = func(entered func() int) { least = min(least, perEntry(t, clients, waiters*soak.Rounds, entered)) }
				turns := soak.Run(t)
				if acceptance.Worker() {
					return
				}
				turns.Check(t, waiters)
				t.Logf("%.2f commands per node and acquisition", least)
			}
			if least > row.most {
				t.Errorf("%.2f commands per node and acquisition, want at most %.1f", least, row.most)
			}
		})
	}
}

// perEntry returns how many commands the busiest node got for each acquisition,
// measured while the work is under way.
func perEntry(t *testing.T, clients []*redis.Client, total int, entered func() int) float64 {
	wait := func(n int) int {
		acceptance.Poll(t, 2*time.Minute, "the workers to make progress", func() bool { return entered() >= n || t.Failed() })
		return entered()
	}
	from := wait(total / 4)
	for _, c := range clients {
		if err := c.ConfigResetStat(t.Context()).Err(); err != nil {
			t.Error(err)
		}
	}
	entries := wait(total*3/4) - from
	most := 0.0
	for _, c := range clients {
		most = max(most, calls(t, c, "evalsha")/float64(entries))
	}
	return most
}

// calls returns how often a server was sent a command.
func calls(t *testing.T, c *redis.Client, command string) float64 {
	t.Helper()
	info, err := c.InfoMap(t.Context(), "commandstats").Result()
	if err != nil {
		t.Error(err)
	}
	_, text, _ := strings.Cut(info["Commandstats"]["cmdstat_"+command], "calls=")
	text, _, _ = strings.Cut(text, ",")
	n, _ := strconv.ParseFloat(text, 64)
	return n
}

// Several consecutive waiters are killed. Redis detects that they have no subscriber, so the next
// waiter acquires the lock immediately.
func TestKilledWaitersDoNotBlockQueue(t *testing.T) {
	dead := acceptance.DeadWaiters{Dead: 5, Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
		return combine(t, addrs), nil
	}}
	if !acceptance.Worker() {
		for range 3 {
			dead.DSNs = append(dead.DSNs, testserver.Redis(t).Addr)
		}
		nodes := []*redis.Client{client(t, dead.DSNs[0]), client(t, dead.DSNs[1]), client(t, dead.DSNs[2])}
		dead.Queued = func() int { // the median, because waiters queue in only two of the stores
			var lengths []int64
			for _, node := range nodes {
				lengths = append(lengths, node.ZCard(t.Context(), "{quorum}:queue:job").Val())
			}
			slices.Sort(lengths)
			return int(lengths[1])
		}
	}
	dead.Run(t)
}

// TestWriterPrecedesLaterReaders shows that a writer waits only for
// the readers before it.
func TestWriterPrecedesLaterReaders(t *testing.T) {
	addrs := []string{testserver.Redis(t).Addr, testserver.Redis(t).Addr, testserver.Redis(t).Addr}
	acceptance.Readers(t, func() *quorum.CombinedStore { return combine(t, addrs) })
}

// together configures a multi-process test on three nodes, and returns a client for each node.
func together(t *testing.T, soak acceptance.Soak) (acceptance.Soak, []*redis.Client) {
	t.Helper()
	soak.Options = []quorum.Option{quorum.TTL(30 * time.Second), quorum.MaxTTL(30 * time.Second), quorum.CallLimit(10 * time.Second)}
	soak.Open = func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) { return combine(t, addrs), nil }
	var clients []*redis.Client
	if !acceptance.Worker() {
		for range 3 {
			node := testserver.Redis(t)
			soak.DSNs, clients = append(soak.DSNs, node.Addr), append(clients, client(t, node.Addr))
		}
	}
	return soak, clients
}

// TestOneQueueEntryPerProcess shows that a server has one entry in the queue and
// one subscription for a process, however many of its goroutines wait.
func TestOneQueueEntryPerProcess(t *testing.T) {
	soak, nodes := together(t, acceptance.Soak{Processes: 4, Workers: 100, Rounds: 2})
	soak.InjectFaults = func(entered func() int) {
		set, err := soak.Open(t.Context(), soak.DSNs)
		if err != nil {
			t.Fatal(err)
		}
		l, err := quorum.New(set, soak.Options...)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close(context.Background()) }()
		acceptance.Poll(t, time.Minute, "the workers to make progress", func() bool { return entered() > 0 || t.Failed() })
		lease := acceptance.Acquire(t, l, "job") // the others wait meanwhile
		acceptance.Poll(t, time.Minute, "one queue entry per process", func() bool {
			complete := 0
			for _, node := range nodes {
				if node.ZCard(t.Context(), "{quorum}:queue:job").Val() == int64(soak.Processes) {
					complete++
				}
			}
			return complete >= 2
		})
		for i, node := range nodes {
			list, err := node.ClientList(t.Context()).Result()
			if n := strings.Count(list, " flags=P "); err != nil || n > soak.Processes+1 {
				t.Errorf("node %d has %d subscribers, want at most one for each of %d processes and the holder (error %v)", i, n, soak.Processes, err)
			}
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	}
	soak.Run(t)
}

// Each holder keeps the lock until all other processes are queued. The fairness tests of every
// store fall back to such a run on a loaded machine, and only this test always makes one.
func TestWaitersQueueInAMajorityOfTheStores(t *testing.T) {
	soak, _ := together(t, acceptance.Soak{Processes: 3, Workers: 2, Rounds: 3, Paced: true})
	soak.Run(t)
}

// Readers must never overlap with a writer, their tokens must fall between those of the adjacent
// writers, and no client may starve.
func TestReadersAndWritersAcrossProcesses(t *testing.T) {
	soak, _ := together(t, acceptance.Soak{Processes: 4, Workers: 6, Readers: 4, Rounds: 25})
	soak.Run(t)
}
