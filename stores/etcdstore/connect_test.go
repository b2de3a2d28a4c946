package etcdstore_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

func TestSlowConnectionIsNotContention(t *testing.T) {
	node := testserver.Etcd(t)
	p := testserver.NewProxy(t, node.Addr)
	open := func(addr string, options ...quorum.Option) *quorum.Locker {
		return acceptance.Locker(t, store(t, clientOf(t, clientv3.Config{Endpoints: []string{addr}})), options...)
	}
	acceptance.Initialize(t, open(node.Addr))
	acceptance.ColdStart{
		Open: func(options ...quorum.Option) *quorum.Locker { return open(p.Addr, options...) },
		Slow: p.DelayFirstResponse, ReusesLateConn: true,
	}.Run(t)
}

// The client has no keepalives.
func TestRecoversFromSilentlyDroppedConnection(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	p := testserver.NewProxy(t, node.Addr)
	acceptance.DroppedConnections{
		Store:  store(t, clientOf(t, clientv3.Config{Endpoints: []string{p.Addr}})),
		Forget: p.DropExisting, Other: store(t, client(t, node)),
	}.Run(t)
}

// around returns a client that calls f before each request of the given name.
func around(t *testing.T, node *testserver.EtcdNode, name string, f func(context.Context) error) *clientv3.Client {
	t.Helper()
	return clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, DialOptions: []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if path.Base(method) == name {
				if err := f(ctx); err != nil {
					return err
				}
			}
			return invoke(ctx, method, req, reply, cc, opts...)
		}),
	}})
}

// The server never responds to the request for its members.
func TestAcquireDoesNotWaitForAdvice(t *testing.T) {
	node, _, _ := fresh(t)
	var locked atomic.Bool
	s := store(t, around(t, node, "MemberList", func(ctx context.Context) error {
		<-ctx.Done()
		if !locked.Load() {
			t.Error("the first lock waited for the advice")
		}
		return ctx.Err()
	}))
	mustAcquire(t, s, newRequest("k", owner()))
	locked.Store(true)
}

// A renewal that is rejected for its auth token has no effect, so it is retried immediately.
func TestRenewalRetriesRejectedAuthToken(t *testing.T) {
	node, _, _ := fresh(t)
	var rejected atomic.Int32
	s := store(t, around(t, node, "LeaseKeepAlive", func(context.Context) error {
		if rejected.Add(1)%2 == 1 {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
		return nil
	}))
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	mustExtend(t, s, r)
}

// The etcd client logs a warning for every canceled call, by default to the program's standard error.
func TestConflictCancelsNoRenewal(t *testing.T) {
	node, _, _ := fresh(t)
	var slow atomic.Bool
	s := store(t, around(t, node, "LeaseKeepAlive", func(ctx context.Context) error {
		if slow.Swap(false) && !delay.Sleep(ctx, 200*time.Millisecond) {
			t.Error("the renewal was canceled")
		}
		return nil
	}))
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	if err := s.Release(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	mustAcquire(t, store(t, client(t, node)), newRequest("k", owner()))
	slow.Store(true)
	_, err := s.Acquire(t.Context(), newRequest("k", owner()))
	acceptance.WantOutcome(t, err, quorum.OutcomeContended)
}

// Each TTL request blocks until all the others have been sent.
func TestInspectQueriesReadersConcurrently(t *testing.T) {
	const readers = 20
	node, _, _ := fresh(t)
	var all sync.WaitGroup
	all.Add(readers)
	s := store(t, around(t, node, "LeaseTimeToLive", func(context.Context) error {
		all.Done()
		all.Wait()
		return nil
	}))
	for range readers {
		r := newRequest("k", owner())
		r.Mode = quorum.ModeShared
		mustAcquire(t, s, r)
	}
	if state, err := s.Inspect(t.Context(), newRequest("k", owner())); err != nil || len(state.Holders) != readers {
		t.Errorf("Inspect found %d holders (%v), want all readers", len(state.Holders), err)
	}
}

func TestCloseDoesNotWaitForFrozenServer(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	node.Stall()
	defer node.Resume()
	set, err := quorum.Open(t.Context(), []string{"etcd://worker:" + password + "@" + node.Addr}, etcdstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	s := set.Members()[0]
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := s.Acquire(ctx, newRequest("k", owner())); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Acquire with an expiring context = %v, want DeadlineExceeded", err)
	}
	// If each call waited 2 s for the frozen server, one after another, the test would time out.
	var calls sync.WaitGroup
	for range 2000 {
		calls.Go(func() {
			_, err := s.Acquire(t.Context(), newRequest("k", owner()))
			wantOutcome(t, err, quorum.OutcomeUndelivered)
		})
	}
	if err := set.Close(); err != nil {
		t.Error(err)
	}
	calls.Wait()
}

// The client resumes the watch at a revision that the wiped cluster has not reached.
func TestWatchEndsAfterDataLoss(t *testing.T) {
	t.Parallel()
	node, c, s := fresh(t)
	for i := range 100 {
		if _, err := c.Put(t.Context(), "other", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	started, ended := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		ended <- s.Watch(t.Context(), newRequest("k", owner()), func(quorum.Wake) { started <- struct{}{} })
	}()
	<-started
	node.RestartFrom("")
	select {
	case err := <-ended:
		if err == nil {
			t.Error("the watch ended without an error")
		}
	case <-time.After(time.Minute):
		t.Error("the watch is still running after the data loss")
	}
}

// Idle counters are deleted even if adjacent keys are held for a long time.
func TestHeldLockDoesNotBlockCleanup(t *testing.T) {
	c := client(t, testserver.Etcd(t))
	s, clock := store(t, c), &manualClock{}
	etcdstore.SetClock(s, clock.now)
	declareNew(t, s)
	for i := range 90 {
		r := newRequest(fmt.Sprintf("name-%02d", i), owner())
		mustAcquire(t, s, r)
		if i%30 != 7 {
			mustRelease(t, s, r)
		}
	}
	clock.advance((etcdstore.KeepSteps + 2) * 5 * time.Minute)
	mustAcquire(t, s, newRequest("another", owner())) // moves the step
	await(t, slack, "the counters of idle keys to be deleted", func() bool {
		reply, err := c.Get(t.Context(), "quorum/name/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err != nil {
			t.Fatal(err)
		}
		return reply.Count == 2*(3+1) // a vote and a counter each
	})
}
