//go:build linux

package redisstore_test

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
	"github.com/quorumlock/quorum/storetest"
)

// link is the network path to a node. It can be cut silently.
type link struct {
	node        *testserver.RedisNode
	proxy       *testserver.Proxy
	unreachable atomic.Pointer[string] // the address that new connections go to instead
}

// dial is the Dialer of a client.
func (l *link) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	addr := l.proxy.Addr
	if unreachable := l.unreachable.Load(); unreachable != nil {
		addr = *unreachable
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

// linked returns a set of n nodes behind links.
func linked(t *testing.T, n int, options redis.Options) (*acceptance.Set, []*link) {
	t.Helper()
	var links []*link
	var members []acceptance.Member
	for i := range n {
		node := testserver.Redis(t)
		l := &link{node: node, proxy: testserver.NewProxy(t, node.Addr)}
		mine := options
		mine.Addr, mine.Dialer = node.Addr, l.dial
		c := redis.NewClient(&mine)
		t.Cleanup(func() { _ = c.Close() })
		s, err := redisstore.New("node"+strconv.Itoa(i), c)
		if err != nil {
			t.Fatal(err)
		}
		links, members = append(links, l), append(members, acceptance.Member{Store: s})
	}
	return acceptance.Combine(t, members), links
}

// openerOptions holds the settings that Opener gives a client.
var openerOptions = redis.Options{MaxRetries: -1, ContextTimeoutEnabled: true, DialTimeout: time.Second, DialerRetries: 1}

// blackHoles lists the ways in which a node can silently drop requests.
var blackHoles = map[string]func(t *testing.T, l *link) (end func()){
	"process paused": func(_ *testing.T, l *link) func() {
		l.node.Stall()
		return l.node.Resume
	},
	"packets dropped": func(_ *testing.T, l *link) func() {
		l.proxy.Silence()
		return l.proxy.Resume
	},
	"dial hangs": func(t *testing.T, l *link) func() {
		unreachable := testserver.BlackholeAddr(t)
		l.unreachable.Store(&unreachable)
		l.proxy.Cut()
		return func() { l.unreachable.Store(nil) }
	},
}

// One of five nodes silently drops requests. The first acquisition must detect that, and later ones
// must not wait for it. The node is probed occasionally in the background, and votes again once it
// recovers. TestHangingStoreDelaysOnlyTheFirstAcquisition checks the delays in virtual time.
func TestBlackHoleDelaysOnlyOneAcquisition(t *testing.T) {
	for name, open := range blackHoles {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const limit = 2 * time.Second
			set, links := linked(t, 5, openerOptions)
			l := set.InitLocker(quorum.TTL(time.Minute), quorum.MaxTTL(time.Minute), quorum.CallLimit(limit))
			for range 30 { // lets the client learn the normal latency
				acceptance.Cycle(t, l, "job")
			}
			hole := first(set, "job")
			start, end := time.Now(), open(t, links[hole])
			queried := func(news bool) int {
				return len(set.Faults[hole].Log(func(c storetest.Call) bool {
					return c.At.After(start) && news == (c.Verb == storetest.VerbAcquire && c.Request.Kind == quorum.KindNew)
				}))
			}
			acceptance.Cycle(t, l, "job")
			cycles := 0
			acceptance.Poll(t, time.Minute, "background probes", func() bool {
				lease := acceptance.Acquire(t, l, "job")
				cycles++
				if lease.Votes()[hole].Outcome == quorum.OutcomeGranted {
					t.Errorf("acquisition %d has a vote from the unresponsive node", cycles)
				}
				_ = lease.Release(t.Context())
				return queried(false) >= 3
			})
			// Under load, other nodes are occasionally slow, and this one is queried instead.
			if n := queried(true); n > 1+cycles/10 {
				t.Errorf("%d of %d acquisitions queried the unresponsive node, want only the first", n, cycles+1)
			}
			if cycles < 20 {
				t.Errorf("only %d acquisitions completed during three probes, so they probably waited for the probes", cycles)
			}

			before := queried(true)
			end()
			// A delayed request may arrive now and hold "job" until its TTL expires.
			acceptance.Poll(t, time.Minute, "a vote from the recovered node", func() bool {
				cycles++
				lease := acceptance.Acquire(t, l, "name "+strconv.Itoa(cycles))
				defer func() { _ = lease.Release(t.Context()) }()
				return lease.Votes()[hole].Outcome == quorum.OutcomeGranted && queried(true) > before
			})
		})
	}
}

// With default settings, go-redis honors its context only while dialing, and retries for many
// seconds. Acquire and Release must not wait for it.
func TestDefaultClientDoesNotDelayQuorum(t *testing.T) {
	for name, open := range blackHoles {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const limit = 4 * time.Second
			set, links := linked(t, 3, redis.Options{})
			l := set.InitLocker(quorum.TTL(time.Minute), quorum.MaxTTL(time.Minute), quorum.CallLimit(limit))
			for range 30 { // lets the client learn the normal latency
				acceptance.Cycle(t, l, "job")
			}
			hole := first(set, "job")
			held := acceptance.Acquire(t, l, "held")
			acceptance.Await(t, "a vote from each node", func() bool { return set.Holders(l, "held") == 3 })
			open(t, links[hole])
			start := time.Now()
			acceptance.Cycle(t, l, "job")
			if err := held.Release(t.Context()); err != nil {
				t.Errorf("Release with two of three nodes available: %v", err)
			}
			pending := func(c storetest.Call) bool { return c.At.After(start) && !c.Done }
			if name != "dial hangs" && len(set.Faults[hole].Log(pending)) == 0 {
				t.Error("Acquire and Release returned only after all calls to the unresponsive node had ended")
			}
			acceptance.Await(t, "the call timeout to pass", func() bool { return time.Since(start) > limit*5/4 })
			abandoned := func(c storetest.Call) bool { return c.At.After(start) && (!c.Done || c.Took > limit*5/4) }
			if name != "dial hangs" && len(set.Faults[hole].Log(abandoned)) == 0 {
				t.Error("no call outlasted its timeout, so the test did not exercise a client that ignores deadlines")
			}
		})
	}
}

// first returns the member that is queried first for a name.
func first(set *acceptance.Set, key string) int {
	best, at := -1, time.Time{}
	for i, sp := range set.Faults {
		calls := sp.Log(func(c storetest.Call) bool { return c.Verb == storetest.VerbAcquire && c.Request.Key == key })
		if len(calls) > 0 && (best < 0 || calls[0].At.Before(at)) {
			best, at = i, calls[0].At
		}
	}
	return best
}

// A leader is partitioned from each of five servers in turn, for longer than its TTL, while others
// contend. It must stay leader and regain all votes. A short run partitions only one server.
func TestLeaderSurvivesRollingPartitions(t *testing.T) {
	t.Parallel()
	const ttl = 4 * time.Second
	set, links := linked(t, 5, openerOptions)
	lease := acceptance.Acquire(t, set.InitLocker(quorum.TTL(ttl), quorum.MaxTTL(ttl)), "leader")
	var direct []quorum.Store
	for i, l := range links {
		c := redis.NewClient(&redis.Options{Addr: l.node.Addr, MaxRetries: -1, ContextTimeoutEnabled: true})
		t.Cleanup(func() { _ = c.Close() })
		s, err := redisstore.New("node"+strconv.Itoa(i), c)
		if err != nil {
			t.Fatal(err)
		}
		direct = append(direct, s)
	}
	all, err := quorum.Combine(quorum.Consensus(), direct...)
	if err != nil {
		t.Fatal(err)
	}
	others := acceptance.Locker(t, all, quorum.TTL(ttl), quorum.MaxTTL(ttl))
	try := func() {
		if _, err := others.TryAcquire(t.Context(), "leader"); err == nil {
			t.Fatalf("a contender acquired the lock; the leader's Err = %v", lease.Err())
		}
	}
	pause := time.NewTicker(100 * time.Millisecond)
	defer pause.Stop()
	for _, l := range links[:soak.Pick(1, len(links))] {
		l.proxy.Silence()
		for end := time.Now().Add(ttl * 3 / 2); time.Now().Before(end); <-pause.C {
			try()
		}
		l.proxy.Resume()
	}
	acceptance.Poll(t, time.Minute, "the leader to regain all votes", func() bool {
		try()
		return set.Holders(others, "leader") == len(links)
	})
	if err := lease.Err(); err != nil {
		t.Error(err)
	}
}

// The test closes all connections every second, including those of renewals and watches, like a
// load balancer with a short idle timeout.
func TestLockSurvivesIdleDisconnects(t *testing.T) {
	set, links := linked(t, 3, openerOptions)
	l, err := quorum.New(set.Store, quorum.TTL(10*time.Second), quorum.RenewEvery(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close(context.Background()) }()
	acceptance.Initialize(t, l)
	lease, err := l.Acquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	cut := time.NewTicker(time.Second)
	defer cut.Stop()
	for range soak.Pick(12, 60) {
		<-cut.C
		for _, link := range links {
			link.proxy.Cut()
		}
		if err := lease.Err(); err != nil {
			t.Fatal(err)
		}
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// Successive leaders resign or are partitioned from all servers. All other candidates must learn
// of the next leader, and two must never lead concurrently. Run with -v to see the failover times.
func TestLeaderSuccession(t *testing.T) {
	t.Parallel()
	servers := newSet(t, 3)
	servers.InitLocker(quorum.TTL(3 * time.Second))
	e := &candidates{known: map[string]string{}, resign: map[string]chan bool{}}
	sets := map[string]*set{}
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer stop()
	for i := range soak.Pick(4, 20) {
		name := string(rune('a' + i))
		s := &set{t: t, nodes: servers.nodes}
		s.combine()
		sets[name], e.resign[name] = s, make(chan bool, 1)
		locks := s.Locker(quorum.TTL(3*time.Second), quorum.Label(name))
		all.Go(func() { e.campaign(ctx, name, locks) })
	}
	leader := e.agreed(t, "")
	for i := range soak.Pick(2, 16) {
		how, start := "resigned", time.Now()
		if i%2 == 0 {
			select {
			case e.resign[leader] <- true:
			default: // the previous signal is still pending
			}
		} else {
			how = "was partitioned"
			sets[leader].Disconnect(0, 1, 2)
		}
		next := e.agreed(t, leader)
		t.Logf("%s %s: all candidates observed %s as the leader after %v", leader, how, next, time.Since(start).Round(time.Millisecond))
		sets[leader].Disconnect()
		leader = next
	}
	stop()
	all.Wait()
	e.terms.Check(t, 0)
}

// candidates are the participants in one election.
type candidates struct {
	terms  acceptance.History
	resign map[string]chan bool
	mu     sync.Mutex
	known  map[string]string // the leader that each candidate observed last
}

func (e *candidates) campaign(ctx context.Context, name string, locks *quorum.Locker) {
	for ctx.Err() == nil {
		_ = locks.Elect(ctx, "leader", func(ctx context.Context, lease *quorum.Lease) error {
			return e.lead(ctx, name, lease)
		}, quorum.OnNewLeader(func(label string) {
			e.mu.Lock()
			defer e.mu.Unlock()
			e.known[name], _, _ = strings.Cut(label, " ")
		}))
	}
}

// lead records the interval in which the lease was certainly valid.
func (e *candidates) lead(ctx context.Context, name string, lease *quorum.Lease) error {
	term := acceptance.Hold{Token: lease.Token(), By: name}
	defer func() {
		if term.Until > 0 {
			e.terms.Add(term)
		}
	}()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		now := clock.Machine().Now()
		if lease.Err() != nil {
			return nil
		}
		if term.Until = now; term.From == 0 {
			term.From = now
		}
		select {
		case <-tick.C:
		case <-e.resign[name]:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// agreed waits until all candidates except the previous leader agree on a new one, and returns it.
func (e *candidates) agreed(t *testing.T, last string) (leader string) {
	t.Helper()
	acceptance.Poll(t, 3*time.Minute, "all candidates to observe the successor of "+last, func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		leader = ""
		for name := range e.resign {
			if name == last {
				continue
			}
			if leader == "" {
				leader = e.known[name]
			}
			if e.known[name] == "" || e.known[name] == last || e.known[name] != leader {
				return false
			}
		}
		return true
	})
	return leader
}
