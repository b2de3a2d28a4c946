package etcdstore_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestHighestCounterReadsEveryPage(t *testing.T) {
	t.Parallel()
	const keys = 5100
	c := client(t, testserver.Etcd(t))
	var puts []clientv3.Op
	for i := 1; i <= keys; i++ {
		if puts = append(puts, clientv3.OpPut(fmt.Sprintf("p/name/%05d/count", i), fmt.Sprintf("1 %d +r-", i))); i%100 == 0 {
			if _, err := c.Txn(t.Context()).Then(puts...).Commit(); err != nil {
				t.Fatal(err)
			}
			puts = nil
		}
	}
	if got, err := named(t, "a", c, "p").HighestCounter(t.Context(), quorum.Request{Limit: time.Minute}); err != nil || got != keys {
		t.Errorf("HighestCounter = %d, %v; want %d", got, err, keys)
	}
}

func TestLookupTakesAConstantNumberOfRequests(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	var ttlReads atomic.Int64
	count := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method == "/etcdserverpb.Lease/LeaseTimeToLive" {
			ttlReads.Add(1)
		}
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	c := clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(count)}})
	locks, err := quorum.New(store(t, c), quorum.TTL(maxTTL), quorum.CallLimit(10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	if err := locks.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	check := func(call string, holders []quorum.Holder, readers int) {
		t.Helper()
		if len(holders) != readers {
			t.Fatalf("%s returned %d holders, want %d", call, len(holders), readers)
		}
		for _, h := range holders {
			if h.Left <= 0 || h.Left > maxTTL+time.Second {
				t.Fatalf("%s of %d readers returned %+v, want at most the TTL left", call, readers, h)
			}
		}
	}
	const readers = 30
	for n := 1; n <= readers; n++ {
		if _, err := locks.Acquire(t.Context(), "k", quorum.Shared()); err != nil {
			t.Fatal(err)
		}
		ttlReads.Store(0)
		usage, err := locks.Lookup(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		check("Lookup", usage.Holders, n)
		if reads := ttlReads.Load(); n > 2 && reads > 0 {
			t.Errorf("Lookup of %d readers read %d TTLs, want none", n, reads)
		}
	}
	ttlReads.Store(0)
	status, err := locks.Inspect(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	check("Inspect", status.Stores[0].State.Holders, readers)
	if reads := ttlReads.Load(); reads < readers {
		t.Errorf("Inspect of %d readers read %d TTLs, want one for each", readers, reads)
	}
}
