package etcdstore_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

func TestCapacityWithDefaultSettings(t *testing.T) {
	nodes := cluster(t, testserver.EtcdFlags("--unsafe-no-fsync=false"))
	acceptance.Capacity{
		Store: store(t, client(t, nodes...)), Other: store(t, client(t, nodes...)),
		Leases: soak.Pick(250, 2000), Waits: soak.Pick(40, 300),
	}.Run(t)
}

func TestForceEvictsManyReaders(t *testing.T) {
	_, _, s := fresh(t)
	readers := soak.Pick(100, 600)
	for range readers {
		r := newRequest("k", owner())
		r.Mode = quorum.ModeShared
		mustAcquire(t, s, r)
	}
	force := newRequest("k", owner())
	force.Kind = quorum.KindForce
	mustAcquire(t, s, force)
	state, err := s.Inspect(t.Context(), force)
	if err != nil || len(state.Holders) != 1 || len(state.Forced) != readers {
		t.Errorf("%d holders and %d evicted readers (%v), want 1 and %d", len(state.Holders), len(state.Forced), err, readers)
	}
}

// idleTime is long enough for a counter to become deletable.
const idleTime = (etcdstore.KeepSteps + 2) * 5 * time.Minute

func countKeys(t *testing.T, c *clientv3.Client, prefix string) int {
	t.Helper()
	reply, err := c.Get(t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		t.Fatal(err)
	}
	return int(reply.Count)
}

// lockNewKeys acquires and releases n keys on up to 128 goroutines.
func lockNewKeys(t *testing.T, s quorum.Store, prefix string, n int) {
	const goroutines = 128
	var all sync.WaitGroup
	for first := range min(goroutines, n) {
		all.Go(func() {
			for i := first; i < n; i += goroutines {
				r := newRequest(fmt.Sprint(prefix, i), owner())
				r.Limit = slack
				_, err := s.Acquire(t.Context(), r)
				if err == nil {
					err = s.Release(t.Context(), r)
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}

func TestShortLivedClientsDeleteIdleCounters(t *testing.T) {
	c, clock := client(t, testserver.Etcd(t)), &manualClock{}
	process := func(prefix string, keys int) {
		s := store(t, c)
		etcdstore.SetClock(s, clock.now)
		lockNewKeys(t, s, prefix, keys)
		_ = s.Close()
	}
	declareNew(t, frozen(t, c))
	process("old:", soak.Pick(600, 2000))
	clock.advance(idleTime / 2)
	process("new:", 600) // sorts first, so each client must resume where the last one stopped
	clock.advance(idleTime / 2)
	clients := 0
	for ; countKeys(t, c, "quorum/name/old:") > 0; clients++ {
		if clients == 40 {
			t.Fatalf("%d idle counters remain after %d clients", countKeys(t, c, "quorum/name/old:"), clients)
		}
		process(fmt.Sprint("order:", clients), 1)
	}
	t.Logf("%d clients with one lock each deleted all idle counters", clients)
	if n := countKeys(t, c, "quorum/name/new:"); n != 600 {
		t.Errorf("%d of 600 recent counters remain", n)
	}
}

func TestCountersLevelOffUnderConcurrentNewKeys(t *testing.T) {
	c, clock := client(t, testserver.Etcd(t)), &manualClock{}
	s := store(t, c)
	etcdstore.SetClock(s, clock.now)
	declareNew(t, s)
	keys := soak.Pick(600, 5000)
	for period := range 6 {
		lockNewKeys(t, s, fmt.Sprint("order:", period, ":"), keys)
		stored := countKeys(t, c, "quorum/name/")
		t.Logf("%d counters after %d keys", stored, (period+1)*keys)
		if stored > 4*keys {
			t.Fatal("the cleanup does not keep up")
		}
		clock.advance(idleTime)
	}
}

func TestRejectedBatchIsRetriedSeparately(t *testing.T) {
	s := store(t, client(t, testserver.Etcd(t, testserver.EtcdFlags("--max-txn-ops=8"))))
	declareNew(t, s)
	lockNewKeys(t, s, "k", 128)
}

func tomorrow() time.Time { return time.Now().Add(24 * time.Hour) }

func TestMissingCompactionIsReported(t *testing.T) {
	_, c, s := fresh(t)
	lockNewKeys(t, s, "k", 1)
	if advice := etcdstore.CompactionAdvice(s, t.Context(), 50_000); advice != nil {
		t.Errorf("advice before the first automatic compaction is due: %q", advice)
	}
	s = store(t, c)
	etcdstore.SetClock(s, tomorrow)
	if advice := etcdstore.CompactionAdvice(s, t.Context(), 100); advice != nil {
		t.Errorf("advice for a cluster with few revisions: %q", advice)
	}
	if advice := etcdstore.CompactionAdvice(s, t.Context(), 50_000); len(advice) != 1 {
		t.Errorf("advice without compaction: %q", advice)
	}
	if _, err := c.Compact(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if advice := etcdstore.CompactionAdvice(s, t.Context(), 50_000); advice != nil {
		t.Errorf("advice after a compaction: %q", advice)
	}
}

// Some versions of etcd 3.6 show their status only to the root role.
func TestMissingCompactionIsReportedWithoutServerStatus(t *testing.T) {
	node, _, _ := fresh(t)
	busyAndRestricted := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if _, ok := req.(*etcdserverpb.StatusRequest); ok {
			return rpctypes.ErrGRPCPermissionDenied
		}
		err := invoke(ctx, method, req, reply, cc, opts...)
		if read, ok := reply.(*etcdserverpb.RangeResponse); ok && err == nil {
			read.Header.Revision += 50_000
		}
		return err
	}
	s := store(t, clientOf(t, clientv3.Config{
		Endpoints: []string{node.Addr}, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(busyAndRestricted)},
	}))
	etcdstore.SetClock(s, tomorrow)
	mustAcquire(t, s, newRequest("k", owner()))
	await(t, slack, "advice about compaction", func() bool { return len(s.Advice()) == 1 })
}
