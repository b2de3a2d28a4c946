//go:build unix

package etcdstore_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// queuedRequest returns a request that waits in the queue of the key k.
func queuedRequest(o quorum.Owner, ticket int64) quorum.Request {
	return acceptance.Queued(newRequest("k", o), ticket)
}

const waitKeys = "quorum/name/k/wait/"

// A waiter joins just before a release's transaction arrives. A compare detects this, so the
// waiter gets its turn. Without the compare, it does not.
func TestWaiterJoiningDuringReleaseIsNotified(t *testing.T) {
	node, c, s := fresh(t)
	w, slow := wired(t, node)
	late := store(t, slow)
	for _, mutant := range []bool{false, true} {
		holder, waiter := queuedRequest(owner(), 1), queuedRequest(owner(), 2)
		mustAcquire(t, late, holder)
		w.once(func(txn *etcdserverpb.TxnRequest) {
			_, err := s.Acquire(t.Context(), waiter)
			wantOutcome(t, err, quorum.OutcomeContended)
			if mutant {
				without(txn, waitKeys)
			}
		})
		mustRelease(t, late, holder)
		reply, err := c.Get(t.Context(), waitKeys, clientv3.WithPrefix())
		if err != nil || len(reply.Kvs) != 1 {
			t.Fatalf("reading the queue = %v, %v; want one waiter", reply, err)
		}
		if notified := !strings.HasSuffix(string(reply.Kvs[0].Value), " -"); notified == mutant {
			t.Errorf("mutant %v: waiter notified = %v, queue entry %q", mutant, notified, reply.Kvs[0].Value)
		}
		mustAcquire(t, s, waiter)
		mustRelease(t, s, waiter)
	}
}

// Waiters are served in arrival order even if their clocks differ by hours.
func TestQueueOrderIgnoresClockSkew(t *testing.T) {
	_, c, s := fresh(t)
	early, late := store(t, c), store(t, c)
	etcdstore.SetClock(early, func() time.Time { return time.Now().Add(-3 * time.Hour) })
	etcdstore.SetClock(late, func() time.Time { return time.Now().Add(3 * time.Hour) })
	holder := queuedRequest(owner(), 0)
	mustAcquire(t, s, holder)
	var queue []quorum.Request
	last := int64(0)
	for i, from := range []*etcdstore.Store{late, s, early} {
		r := queuedRequest(owner(), 0)
		_, err := from.Acquire(t.Context(), r)
		var rejected *quorum.RefusedError
		if !errors.As(err, &rejected) || rejected.Rank != i || rejected.Ticket <= last {
			t.Fatalf("waiter %d: %+v, want rank %d and a ticket above %d", i, rejected, i, last)
		}
		r.Ticket = rejected.Ticket
		last, queue = rejected.Ticket, append(queue, r)
	}
	mustRelease(t, s, holder)
	_, err := late.Acquire(t.Context(), queue[2]) // a clock that is hours ahead must not expire turns
	wantOutcome(t, err, quorum.OutcomeContended)
	for i, from := range []*etcdstore.Store{late, s, early} {
		mustAcquire(t, from, queue[i])
		mustRelease(t, from, queue[i])
	}
	if reply, err := c.Get(t.Context(), waitKeys, clientv3.WithPrefix()); err != nil || reply.Count != 0 {
		t.Errorf("reading the queue = %v, %v; want no keys", reply, err)
	}
}

// A client that holds the lock still detects a dead waiter. Its renewals use a cached state
// without waiters, which must not reset the age of the waiter's entry.
func TestHoldingClientDetectsDeadWaiter(t *testing.T) {
	_, c, s := fresh(t)
	now := time.Now()
	etcdstore.SetClock(s, func() time.Time { return now })
	holder, dead, alive := newRequest("k", owner()), queuedRequest(owner(), 1), queuedRequest(owner(), 2)
	holder.Floor = mustAcquire(t, s, holder).Token
	rank := func(from *etcdstore.Store, r quorum.Request) int {
		t.Helper()
		_, err := from.Acquire(t.Context(), r)
		var rejected *quorum.RefusedError
		if !errors.As(err, &rejected) {
			t.Fatalf("got %v, want a rejection", err)
		}
		return rejected.Rank
	}
	rank(store(t, c), dead)
	if n := rank(s, alive); n != 1 {
		t.Errorf("rank behind one waiter = %d, want 1", n)
	}
	now = now.Add(dead.Keep - time.Second)
	mustExtend(t, s, holder)
	now = now.Add(2 * time.Second)
	if n := rank(s, alive); n != 0 {
		t.Errorf("rank after the first waiter expired = %d, want 0", n)
	}
	mustRelease(t, s, holder)
}

// This test lists the requests of a handoff through the queue.
func TestQueueRoundTrips(t *testing.T) {
	node := testserver.Etcd(t)
	w, c := wired(t, node)
	s, other := store(t, c), store(t, client(t, node))
	for _, s := range []*etcdstore.Store{s, other} {
		etcdstore.SetClock(s, new(manualClock).now)
	}
	declareNew(t, s)
	want := func(what, sent string) {
		t.Helper()
		if got := w.take(); got != sent {
			t.Errorf("%s sent %q, want %q", what, got, sent)
		}
	}
	a, b, d := queuedRequest(owner(), 1), queuedRequest(owner(), 2), queuedRequest(owner(), 3)
	mustAcquire(t, s, a)
	for _, r := range []quorum.Request{b, d} {
		_, err := other.Acquire(t.Context(), r)
		wantOutcome(t, err, quorum.OutcomeContended)
	}
	w.take()
	mustRelease(t, s, a)
	want("a release after others joined the queue", "txn txn")
	a = queuedRequest(owner(), 4)
	_, err := s.Acquire(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeContended)
	want("joining the queue, including the grant of the queue's lease", "LeaseGrant read txn")
	a.Wait = quorum.WaitQueue
	_, err = s.Acquire(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeContended)
	want("refreshing a queue entry", "read")
	mustAcquire(t, other, b)
	mustRelease(t, other, b)
	mustAcquire(t, other, d)
	mustRelease(t, other, d)
	a.Wait = quorum.WaitTake
	mustAcquire(t, s, a)
	want("an acquisition during the waiter's turn", "LeaseKeepAlive read txn")
	mustRelease(t, s, a)
	want("a release without waiters", "txn")
}

func TestInspectReportsWaitersAndEvictedOwners(t *testing.T) {
	_, _, s := fresh(t)
	acceptance.InspectWaiters(t, s, func(ticket int64) quorum.Request { return queuedRequest(owner(), ticket) })
}

// Waiters that join concurrently do not conflict.
func TestConcurrentJoinsDoNotConflict(t *testing.T) {
	node, _, s := fresh(t)
	holder := queuedRequest(owner(), 1)
	mustAcquire(t, s, holder)
	w, c := wired(t, node)
	crowd, wait := store(t, c), new(sync.WaitGroup)
	const waiters = 50
	for i := range waiters {
		wait.Go(func() {
			_, err := crowd.Acquire(t.Context(), queuedRequest(owner(), int64(2+i)))
			wantOutcome(t, err, quorum.OutcomeContended)
		})
	}
	wait.Wait()
	if n := strings.Count(w.take(), "txn"); n > waiters {
		t.Errorf("%d transactions for %d waiters", n, waiters)
	}
	state, err := s.Inspect(t.Context(), holder)
	if err != nil || state.Waiting != waiters {
		t.Errorf("%d waiters, want %d (%v)", state.Waiting, waiters, err)
	}
}

func TestReleaseAfterRenewalGivesWaiterItsTurn(t *testing.T) {
	_, c, s := fresh(t)
	holder := newRequest("k", owner())
	mustAcquire(t, s, holder)
	_, err := store(t, c).Acquire(t.Context(), queuedRequest(owner(), 1))
	wantOutcome(t, err, quorum.OutcomeContended)
	mustExtend(t, s, holder)
	mustRelease(t, s, holder)
	reply, err := c.Get(t.Context(), waitKeys, clientv3.WithPrefix())
	if err != nil || len(reply.Kvs) != 1 || strings.HasSuffix(string(reply.Kvs[0].Value), " -") {
		t.Errorf("the waiter did not get its turn: %v, %v", reply, err)
	}
}

func TestDistantWaiterAcquiresIfQueueEmptiesDuringJoin(t *testing.T) {
	f := newFarBack(t)
	f.once(func(*etcdserverpb.TxnRequest) {
		for _, r := range append(f.ahead, f.waiter) {
			mustRelease(t, f.other, r)
		}
	})
	mustAcquire(t, f.own, queuedRequest(owner(), 200))
}

// inQueue returns a function that counts the waiters in the queue of "job".
func inQueue(t *testing.T, addr string) func() int {
	c := clientOf(t, clientv3.Config{Endpoints: strings.Split(addr, ",")})
	return func() int {
		reply, err := c.Get(t.Context(), "quorum/name/job/wait/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil {
			t.Fatal(err)
		}
		return int(reply.Count)
	}
}

// A dead waiter does not block the queue.
func TestDeadWaitersAreSkipped(t *testing.T) {
	dead := acceptance.DeadWaiters{Dead: 3, Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
		set, _ := combine(t, addrs)
		return set, nil
	}}
	if !acceptance.Worker() {
		dead.DSNs = []string{hostList(cluster(t))}
		dead.Queued = inQueue(t, dead.DSNs[0])
	}
	dead.Run(t)
}

// A waiter that misses a notification gets the lock at its next poll.
func TestPollingRecoversLostNotifications(t *testing.T) {
	for name, lose := range map[string]func(p *testserver.Proxy, watch *acceptance.LossyWatch){
		"notifications are lost":   func(_ *testserver.Proxy, watch *acceptance.LossyWatch) { watch.Drop.Store(true) },
		"the connection is closed": func(p *testserver.Proxy, _ *acceptance.LossyWatch) { p.Cut() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := testserver.Etcd(t)
			proxy := testserver.NewProxy(t, node.Addr)
			at := func(addr string) *acceptance.LossyWatch {
				return &acceptance.LossyWatch{Store: store(t, clientOf(t, clientv3.Config{Endpoints: []string{addr}}))}
			}
			locker := func(s quorum.Store) *quorum.Locker {
				l, err := quorum.New(s, quorum.TTL(20*time.Second), quorum.MaxTTL(20*time.Second), quorum.CallLimit(5*time.Second))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = l.Close(context.Background()) })
				return l
			}
			watch := at(proxy.Addr)
			acceptance.LostWake(t, locker(at(node.Addr)), locker(watch), watch, inQueue(t, node.Addr), func() { lose(proxy, watch) })
		})
	}
}

// A writer waits only for the readers that arrived before it.
func TestWriterPrecedesLaterReaders(t *testing.T) {
	addrs := []string{testserver.Etcd(t).Addr}
	acceptance.Readers(t, func() *quorum.CombinedStore {
		set, _ := combine(t, addrs)
		return set
	})
}

// The lock passes to a third client, which holds it for several seconds. The remaining waiter must
// not poll rapidly in the meantime.
func TestWaitingWriterPollsRarely(t *testing.T) {
	node := testserver.Etcd(t)
	w, c := wired(t, node)
	locker := func(s quorum.Store) *quorum.Locker {
		l, err := quorum.New(s, quorum.CallLimit(10*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close(context.Background()) })
		return l
	}
	first, third, waiter := locker(store(t, client(t, node))), locker(store(t, client(t, node))), locker(store(t, c))
	if err := first.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	queued := inQueue(t, node.Addr)
	join := func(l *quorum.Locker, place int) <-chan *quorum.Lease {
		got := make(chan *quorum.Lease, 1)
		go func() {
			defer close(got)
			lease, err := l.Acquire(t.Context(), "job")
			if err != nil {
				t.Error(err)
				return
			}
			got <- lease
		}()
		acceptance.Poll(t, time.Minute, "the client to join the queue", func() bool { return queued() == place })
		return got
	}
	release := func(got <-chan *quorum.Lease) {
		t.Helper()
		if err := (<-got).Release(t.Context()); err != nil {
			t.Error(err)
		}
	}
	before := acceptance.Acquire(t, first, "job")
	holder, last := join(third, 1), join(waiter, 2)
	if err := before.Release(t.Context()); err != nil {
		t.Error(err)
	}
	acceptance.Poll(t, time.Minute, "the third client to acquire the lock", func() bool { return queued() == 1 })
	w.take()
	const seconds = 5
	<-time.After(seconds * time.Second)
	if sent := strings.Fields(w.take()); len(sent) > 10*seconds {
		t.Errorf("%d requests in %d s: %v", len(sent), seconds, sent)
	}
	release(holder)
	release(last)
}
