//go:build unix

package etcdstore_test

import (
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// watchingClient is a store that watches the key k, and whose requests are recorded.
type watchingClient struct {
	*wire
	*etcdstore.Store
	wakes chan quorum.Wake
}

func newWatchingClient(t *testing.T, node *testserver.EtcdNode) *watchingClient {
	w, c := wired(t, node)
	s := store(t, c)
	etcdstore.SetClock(s, new(manualClock).now)
	wakes, end := watching(t, s, newRequest("k", quorum.Owner{}))
	t.Cleanup(func() {
		if err := end(); err != nil {
			t.Errorf("the watch failed: %v", err)
		}
	})
	return &watchingClient{w, s, wakes}
}

func mustJoin(t *testing.T, s quorum.Store, r quorum.Request) {
	t.Helper()
	_, err := s.Acquire(t.Context(), r)
	wantOutcome(t, err, quorum.OutcomeContended)
}

func waitKeyOf(r quorum.Request) string { return waitKeys + hex.EncodeToString(r.Owner.ID[:]) }

// awaitWaiter returns once the watch has reported that r is waiting.
func (c *watchingClient) awaitWaiter(t *testing.T, r quorum.Request) {
	t.Helper()
	await(t, slack, "the watch to report the waiter", func() bool { return etcdstore.ReportedWaiter(c.Store, "k") == waitKeyOf(r) })
}

// awaitTurn skips notifications until that of r's turn.
func (c *watchingClient) awaitTurn(t *testing.T, r quorum.Request) {
	t.Helper()
	for {
		if w := next(t, c.wakes); w.Kind == quorum.WakeTurn && w.Owner == r.Owner.Digest() {
			return
		}
	}
}

// wantSent checks the requests that f sends.
func (c *watchingClient) wantSent(t *testing.T, what, want string, f func()) {
	t.Helper()
	c.take()
	f()
	if got := c.take(); got != want {
		t.Errorf("%s sent %q, want %q", what, got, want)
	}
}

// wantTurn fails the test unless r is the only waiter that has a turn.
func wantTurn(t *testing.T, c *clientv3.Client, r quorum.Request) {
	t.Helper()
	if got, want := turns(t, c), []string{waitKeyOf(r)}; !slices.Equal(got, want) {
		t.Errorf("the waiters with a turn are %q, want %q", got, want)
	}
}

// turns returns the keys of the waiters that have a turn.
func turns(t *testing.T, c *clientv3.Client) (keys []string) {
	t.Helper()
	reply, err := c.Get(t.Context(), waitKeys, clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range reply.Kvs {
		if own := strings.Split(string(kv.Value), "\n")[1]; !strings.HasSuffix(own, " -") {
			keys = append(keys, string(kv.Key))
		}
	}
	return keys
}

// The release takes one round trip. So does the acquisition, which renews its lease concurrently.
// docs/reference/performance.md guarantees these two.
func TestHandoverInShortQueueTakesTwoRoundTrips(t *testing.T) {
	t.Parallel()
	for _, clients := range []int{2, 3} {
		node := testserver.Etcd(t)
		all, requests := make([]*watchingClient, clients), make([]quorum.Request, clients)
		for i := range all {
			all[i], requests[i] = newWatchingClient(t, node), queuedRequest(owner(), int64(1+i))
		}
		declareNew(t, all[0].Store)
		token := mustAcquire(t, all[0], requests[0]).Token
		for i := 1; i < clients; i++ {
			mustJoin(t, all[i], requests[i])
		}
		for round := range 6 {
			from, to, last := round%clients, (round+1)%clients, (round+clients-1)%clients
			all[from].awaitWaiter(t, requests[last])
			if clients > 2 && round == 0 { // two waiters have joined during one hold
				mustRelease(t, all[from], requests[from])
			} else {
				all[from].wantSent(t, "the release", "txn", func() { mustRelease(t, all[from], requests[from]) })
			}
			all[to].awaitTurn(t, requests[to])
			all[to].wantSent(t, "the acquisition", "LeaseKeepAlive txn", func() {
				previous := token
				if token = mustAcquire(t, all[to], requests[to]).Token; token <= previous {
					t.Errorf("token %d follows %d", token, previous)
				}
			})
			requests[from] = queuedRequest(owner(), int64(10+round))
			mustJoin(t, all[from], requests[from])
		}
	}
}

// A Locker keeps its watch from waiting to releasing, and repeats its ticket, as the store needs.
// docs/reference/performance.md guarantees two round trips.
func TestHandoverBetweenLockersTakesTwoRoundTrips(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	type side struct {
		*wire
		store  *etcdstore.Store
		locker *quorum.Locker
	}
	var sides [2]side
	for i := range sides {
		w, c := wired(t, node)
		s := store(t, c)
		l, err := quorum.New(s, quorum.TTL(maxTTL), quorum.CallLimit(slack))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close(context.Background()) })
		sides[i] = side{w, s, l}
	}
	if err := sides[0].locker.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	lease, err := sides[0].locker.Acquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	queue := client(t, node)
	var seen []string
	for round := range 20 { // a waiter's poll or a new watch can add requests to any one handover
		from, to := sides[round%2], sides[(round+1)%2]
		acquired := make(chan *quorum.Lease, 1)
		go func() { // ends with the handover, or with the test
			lease, _ := to.locker.Acquire(t.Context(), "k")
			acquired <- lease
		}()
		await(t, slack, "the other client to wait", func() bool {
			reply, err := queue.Get(t.Context(), waitKeys, clientv3.WithPrefix())
			if err != nil || len(reply.Kvs) != 1 {
				return false
			}
			return round == 0 || etcdstore.ReportedWaiter(from.store, "k") == string(reply.Kvs[0].Key)
		})
		from.take()
		to.take()
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		if lease = <-acquired; lease == nil {
			t.Fatal("the waiter did not acquire the lock")
		}
		sent := from.take() + ", " + to.take()
		if sent == "txn, LeaseKeepAlive txn" {
			return
		}
		seen = append(seen, sent)
	}
	t.Errorf("no handover took two round trips; the holder and the waiter sent %q", seen)
}

// The release knows only the later of two waiters. Its compares detect the other, even if both keys
// have the same revision. Without them, the later waiter gets the turn.
func TestReleaseDoesNotOvertakeWaiterThatTheWatchMissed(t *testing.T) {
	t.Parallel()
	node, c, other := fresh(t)
	holder := newWatchingClient(t, node)
	for _, mutant := range []bool{false, true} {
		for _, ids := range [][2]byte{{1, 2}, {2, 1}} {
			held, first, second := queuedRequest(owner(), 1), queuedRequest(owner(), 2), queuedRequest(owner(), 3)
			first.Owner.ID[0], second.Owner.ID[0] = ids[0], ids[1]
			mustAcquire(t, holder, held)
			mustJoin(t, other, first)
			mustJoin(t, other, second)
			var rewrites []clientv3.Op
			for _, r := range []quorum.Request{first, second} {
				rewrites = append(rewrites, clientv3.OpPut(waitKeyOf(r), "", clientv3.WithIgnoreValue(), clientv3.WithIgnoreLease()))
			}
			holder.awaitWaiter(t, second)
			etcdstore.ForgetWaiter(holder.Store, "k")
			if _, err := c.Txn(t.Context()).Then(rewrites...).Commit(); err != nil {
				t.Fatal(err)
			}
			holder.awaitWaiter(t, second)
			want := first
			if mutant {
				want = second
				holder.once(func(txn *etcdserverpb.TxnRequest) {
					without(txn, waitKeys)
					without(txn, waitKeyOf(second)+"\x00")
				})
			}
			mustRelease(t, holder, held)
			wantTurn(t, c, want)
			mustRelease(t, other, first)
			mustRelease(t, other, second)
		}
	}
}

// The reported waiter leaves just before the release's transaction arrives, and another one joins.
func TestReleaseDetectsThatTheReportedWaiterHasLeft(t *testing.T) {
	t.Parallel()
	node, c, other := fresh(t)
	holder := newWatchingClient(t, node)
	held, gone, successor := queuedRequest(owner(), 1), queuedRequest(owner(), 2), queuedRequest(owner(), 3)
	mustAcquire(t, holder, held)
	mustJoin(t, other, gone)
	holder.awaitWaiter(t, gone)
	holder.once(func(*etcdserverpb.TxnRequest) {
		mustRelease(t, other, gone)
		mustJoin(t, other, successor)
	})
	mustRelease(t, holder, held)
	wantTurn(t, c, successor)
}

// The waiter cannot predict the counter that a reader leaves, so a guess would waste a write.
func TestWriterReadsBeforeItSucceedsAReader(t *testing.T) {
	t.Parallel()
	node, _, other := fresh(t)
	writer := newWatchingClient(t, node)
	read, write := newRequest("k", owner()), queuedRequest(owner(), 1)
	read.Mode = quorum.ModeShared
	mustAcquire(t, other, read)
	mustJoin(t, writer, write)
	mustRelease(t, other, read)
	writer.awaitTurn(t, write)
	writer.wantSent(t, "the acquisition", "LeaseKeepAlive read txn", func() { mustAcquire(t, writer, write) })
}
