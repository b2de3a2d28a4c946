package consulstore_test

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
	"github.com/quorumlock/quorum/storetest"
)

// set is a quorum of three Consul servers, each behind a wrapper that can drop, delay or duplicate
// requests.
type set struct {
	nodes  []*testserver.ConsulNode
	faults []*storetest.Spoiled
	store  *quorum.CombinedStore
}

func newSet(t *testing.T) *set {
	t.Helper()
	s := &set{}
	var members []quorum.Store
	for i := range 3 {
		node := testserver.Consul(t)
		sp := storetest.Spoil(member(t, i, node.Addr))
		t.Cleanup(sp.Close)
		s.nodes, s.faults = append(s.nodes, node), append(s.faults, sp)
		members = append(members, sp)
	}
	var err error
	if s.store, err = quorum.Combine(quorum.Consensus(), members...); err != nil {
		t.Fatal(err)
	}
	return s
}

func member(t *testing.T, i int, addr string) *consulstore.Store {
	t.Helper()
	s, err := consulstore.New("node"+strconv.Itoa(i), client(t, addr), consulstore.MinTTL(minTTL))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func locker(t *testing.T, store quorum.Store, options ...quorum.Option) *quorum.Locker {
	t.Helper()
	l, err := quorum.New(store, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = l.Close(ctx)
	})
	return l
}

// tolerant holds the options of clients that retry failed calls.
var tolerant = []quorum.Option{
	quorum.TTL(8 * time.Second), quorum.MaxTTL(8 * time.Second), quorum.CallLimit(time.Second),
	quorum.Backoff(60*time.Millisecond, 200*time.Millisecond),
}

// patient holds the options of clients in tests that wait for neither an expiry nor a lost response.
var patient = []quorum.Option{quorum.TTL(time.Minute), quorum.MaxTTL(time.Minute), quorum.CallLimit(10 * time.Second)}

func mustLock(t *testing.T, l *quorum.Locker, key string) *quorum.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	lease, err := l.Acquire(ctx, key)
	if err != nil {
		t.Fatalf("acquire %q: %v", key, err)
	}
	return lease
}

// TestSetSurvivesOneServer kills and restarts one server, and pauses another during the release.
// The lock must stay available and its tokens must increase.
func TestSetSurvivesOneServer(t *testing.T) {
	t.Parallel()
	s := newSet(t)
	l := locker(t, s.store, patient...)
	acceptance.Initialize(t, l)
	lease := mustLock(t, l, "k")
	everywhere := func() bool {
		status, err := l.Inspect(t.Context(), "k")
		if err != nil {
			return false
		}
		for _, st := range status.Stores {
			if len(st.State.Holders) != 1 || st.State.Holders[0].Token != lease.Token() {
				return false
			}
		}
		return true
	}
	await(t, "the third server to be repaired", everywhere)
	s.nodes[0].Stop()
	if err := lease.Extend(t.Context(), time.Minute); err != nil {
		t.Errorf("Extend with two of three servers: %v", err)
	}
	s.nodes[0].Restart()
	await(t, "all three servers to hold the vote again", func() bool { return lease.Extend(t.Context(), time.Minute) == nil && everywhere() })
	s.nodes[1].Stall()
	if err := lease.Release(t.Context()); err != nil {
		t.Errorf("Release with one unresponsive server: %v", err)
	}
	next := mustLock(t, l, "k")
	if next.Token() <= lease.Token() {
		t.Errorf("token %d after %d", next.Token(), lease.Token())
	}
	s.nodes[1].Resume()
	if err := next.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestMutualExclusionUnderNetworkFaults checks mutual exclusion with dropped responses and duplicated or
// delayed requests.
func TestMutualExclusionUnderNetworkFaults(t *testing.T) {
	t.Parallel()
	s := newSet(t)
	l := locker(t, s.store, tolerant...)
	acceptance.Initialize(t, l)
	var mu sync.Mutex
	calls := 0
	every := func(n int) func(storetest.Call) bool {
		return func(storetest.Call) bool {
			mu.Lock()
			defer mu.Unlock()
			calls++
			return calls%n == 0
		}
	}
	for _, sp := range s.faults {
		sp.Set(
			storetest.On(every(17), storetest.DropReply(nil)),
			storetest.On(every(13), storetest.Double(5*time.Millisecond)),
			storetest.On(every(19), storetest.LateApply(20*time.Millisecond, nil)),
		)
	}
	section := &acceptance.CriticalSection{}
	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() {
			for range 6 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				lease, err := l.Acquire(ctx, "k")
				cancel()
				if err != nil {
					t.Errorf("acquire: %v", err)
					return
				}
				section.Enter(lease.Token())
				section.Leave()
				_ = lease.Release(t.Context()) // the locker retries a failed release
			}
		})
	}
	workers.Wait()
	section.Check(t, 24)
}

// TestTenProcessesNeverOverlap runs ten processes that repeatedly acquire one lock on three
// servers. They poll, because waking nine waiters at every release would overload two cores.
func TestTenProcessesNeverOverlap(t *testing.T) {
	soak := acceptance.Soak{
		Processes: 10, Rounds: soak.Pick(15, 200), Options: tolerant,
		Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
			var members []quorum.Store
			for i, addr := range addrs {
				sp := storetest.Spoil(member(t, i, addr))
				sp.Pretend(func(l *quorum.Limits) { l.Watches, l.Queues = false, false })
				t.Cleanup(sp.Close)
				members = append(members, sp)
			}
			return quorum.Combine(quorum.Consensus(), members...)
		},
	}
	if !acceptance.Worker() {
		for range 3 {
			soak.DSNs = append(soak.DSNs, testserver.Consul(t).Addr)
		}
	}
	soak.Run(t)
}

// TestTakeoverAndHandoverBetweenProcesses kills one holder, and has another hand its lease over to a second process.
func TestTakeoverAndHandoverBetweenProcesses(t *testing.T) {
	t.Parallel()
	p := acceptance.TakeOver{Options: tolerant, Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
		var members []quorum.Store
		for i, addr := range addrs {
			members = append(members, member(t, i, addr))
		}
		return quorum.Combine(quorum.Consensus(), members...)
	}}
	if !acceptance.Worker() {
		p.DSNs = append(p.DSNs, testserver.Consul(t).Addr) // only one, because each uses as much memory as the rest of the test
	}
	p.Run(t)
}

// TestProcessesAreServedFairly checks that four processes with two waiters each are served
// equally often by the queues of three servers.
func TestProcessesAreServedFairly(t *testing.T) {
	soak := acceptance.Soak{
		Processes: 4, Workers: 2, Rounds: soak.Pick(6, 15),
		Options: []quorum.Option{quorum.TTL(time.Minute), quorum.MaxTTL(time.Minute), quorum.CallLimit(15 * time.Second)},
		Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
			var members []quorum.Store
			for i, addr := range addrs {
				members = append(members, member(t, i, addr))
			}
			return quorum.Combine(quorum.Consensus(), members...)
		},
	}
	if !acceptance.Worker() {
		for range 3 {
			soak.DSNs = append(soak.DSNs, testserver.Consul(t).Addr)
		}
	}
	turns := soak.Run(t)
	if !acceptance.Worker() {
		turns.Check(t, 8)
	}
}
