package consulstore_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// busyLock is the key "k" with a holder that came from the queue, and waiters that each have a
// separate client. All requests are compared with the model.
type busyLock struct {
	*differential
	node     *testserver.ConsulNode
	admin    *api.Client
	requests map[quorum.Store]*counter
}

func newBusyLock(t *testing.T, waiters int) *busyLock {
	t.Parallel()
	node := testserver.Consul(t)
	first, _ := frozen(t, node.Addr)
	declareNew(t, first)
	l := &busyLock{newDifferential(t, "k", first.Limits()), node, client(t, node.Addr), map[quorum.Store]*counter{}}
	l.acquire(l.waiter(first))
	for range waiters + 1 {
		l.acquire(l.waiter(l.newClient()))
	}
	l.pass()
	return l
}

func (l *busyLock) newClient() *consulstore.Store {
	s, requests := frozen(l.t, l.node.Addr)
	s.SetWitnessSlot(uint8(2 * len(l.requests)))
	l.requests[s] = requests
	return s
}

// pass passes the lock to the first waiter.
func (l *busyLock) pass() {
	l.release(l.holder())
	l.acquire(l.queued(0))
}

// drain serves all waiters, and checks that they leave no keys behind.
func (l *busyLock) drain() {
	l.t.Helper()
	for len(l.state.name.Queue) > 0 && !l.t.Failed() {
		l.pass()
	}
	l.release(l.holder())
	if keys := queueKeys(l.t, l.admin); len(keys) > 0 {
		l.t.Errorf("the keys %q remain after all waiters have left", keys)
	}
}

func (l *busyLock) wantInbox(n int) {
	l.t.Helper()
	keys, _, err := l.admin.KV().Keys("quorum/"+consulstore.LockDir("k")+"queue/", "", nil)
	if err != nil || len(keys) != n {
		l.t.Fatalf("the inbox contains %q (%v), want %d entries", keys, err, n)
	}
}

func TestFullInboxIsMovedToTheQueue(t *testing.T) {
	l := newBusyLock(t, 3)
	l.pass()
	l.wantInbox(0)
	s := l.newClient()
	for range consulstore.InboxSlots {
		l.acquire(l.waiter(s))
	}
	l.wantInbox(consulstore.InboxSlots)
	l.acquire(l.waiter(s))
	l.wantInbox(0)
	l.drain()
}

// TestHandoverDoesNotDelayJoining passes the lock on before each transaction of a new waiter.
func TestHandoverDoesNotDelayJoining(t *testing.T) {
	l := newBusyLock(t, 6)
	s, transactions := l.newClient(), 0
	s.AfterRead(func() { transactions++; l.pass() })
	l.acquire(l.waiter(s))
	s.AfterRead(nil)
	if transactions != 1 {
		t.Errorf("joining the queue took %d transactions, want 1", transactions)
	}
	l.drain()
}

// TestRetryingWaiterJoinsABusyQueue lets a long queue form during a waiter's first transaction, and
// passes the lock on during each later one. The waiter's original place is at the front, where it
// would lose every race.
func TestRetryingWaiterJoinsABusyQueue(t *testing.T) {
	l := newBusyLock(t, 0)
	s, transactions := l.newClient(), 0
	s.AfterRead(func() {
		if transactions++; transactions > 1 {
			l.pass()
			return
		}
		for range 20 {
			later := l.waiter(l.newClient())
			later.request.Ticket += int64(frozenTime)
			l.acquire(later)
		}
	})
	r := l.waiter(s).request
	r.Ticket = 0
	_, err := s.Acquire(t.Context(), r)
	refused, ok := errors.AsType[*quorum.RefusedError](err)
	if !ok || refused.Ticket == 0 || transactions != 2 {
		t.Fatalf("Acquire = %v after %d transactions, want a place in the queue after 2", err, transactions)
	}
	if refused.Rank >= 10 {
		t.Errorf("rank = %d, want one in the first half of the queue", refused.Rank)
	}
}

// TestWaiterSkipsInboxIfQueueAdvancedSinceRead lets the queue advance between a waiter's read and
// its write.
func TestWaiterSkipsInboxIfQueueAdvancedSinceRead(t *testing.T) {
	l := newBusyLock(t, 3)
	s := l.newClient()
	s.AfterRead(sync.OnceFunc(func() { l.pass(); l.pass() }))
	l.acquire(l.waiter(s))
	l.wantInbox(0)
	l.drain()
}

// TestHolderDoesNotRestoreAWaiterThatLeftTheInbox cancels a waiter that the holder has read.
func TestHolderDoesNotRestoreAWaiterThatLeftTheInbox(t *testing.T) {
	l := newBusyLock(t, 5)
	l.release(l.holder())
	leaves := l.waiter(l.newClient())
	l.acquire(leaves)
	l.acquire(l.queued(0))
	l.wantInbox(1)
	l.release(leaves)
	l.drain()
}

// TestDelayedInboxWriteIsIgnored repeats a waiter's transaction after the waiter has left.
func TestDelayedInboxWriteIsIgnored(t *testing.T) {
	l := newBusyLock(t, 4)
	var delayed []byte
	s := intercepted(t, l.node, func(r *http.Request) (*http.Response, error) {
		if r.URL.Path != "/v1/txn" {
			return nil, nil
		}
		body, err := io.ReadAll(r.Body)
		if r.Body = io.NopCloser(bytes.NewReader(body)); delayed == nil && strings.Contains(string(body), "queue/") {
			delayed = body
		}
		return nil, err
	})
	freeze(s)
	leaves := l.waiter(s)
	l.acquire(leaves)
	leaves.request.Entomb = true
	l.release(leaves)
	var ops api.TxnOps
	if err := json.Unmarshal(delayed, &ops); err != nil {
		t.Fatal(err)
	}
	if _, _, _, err := l.admin.Txn().Txn(ops, nil); err != nil {
		t.Fatal(err)
	}
	l.wantInbox(1)
	l.acquire(l.waiter(l.newClient()))
	l.drain()
}

// TestInboxWaiterRestoresItsWakeKey deletes the wake keys, as does a client that has not read
// the inbox when it removes the last waiter.
func TestInboxWaiterRestoresItsWakeKey(t *testing.T) {
	l := newBusyLock(t, 4)
	s := l.newClient()
	last := l.waiter(s)
	l.acquire(last)
	wakes := watch(t, s, "k")
	if _, err := l.admin.KV().DeleteTree("quorum/:bell/", nil); err != nil {
		t.Fatal(err)
	}
	wantWake(t, wakes, quorum.WakeNext)
	l.acquire(last)
	for range 4 {
		l.pass()
	}
	l.release(l.holder())
	wantTurn(t, wakes, last.request)
}

func TestJoiningThroughTheInboxDetectsARestore(t *testing.T) {
	l := newBusyLock(t, 5)
	restore := backUp(t, l.admin)
	s := l.holder().store
	l.release(l.holder())
	restore()
	_, err := s.Acquire(t.Context(), l.waiter(s).request)
	wantOutcome(t, err, quorum.OutcomeQuarantined)
}
