//go:build linux

package bench

import (
	"context"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

var etcdBackend = backend{
	name: "etcd", dsn: "etcd://%s", opener: etcdstore.Opener(), contenders: 64,
	start: func(tb testing.TB, _ bool) string {
		return testserver.Etcd(tb, testserver.EtcdFlags("--unsafe-no-fsync=false")).Addr
	},
	count: func(tb testing.TB, addr string) count {
		m := scrape(tb, "http://"+addr+"/metrics")
		return count{commands: m.sum("grpc_server_msg_received_total"), writes: m.sum("etcd_server_proposals_committed_total"), cpu: m.cpu()}
	},
	baselines: func(addr string) []row { return []row{etcdMutex(addr)} },
}

func etcdMutex(addrs ...string) row {
	return row{name: "concurrency.Mutex", open: func(s *servers) locks { return openEtcdLocks(s.tb, addrs) }}
}

// etcdLocks are the mutexes of etcd's client library. They share one session.
type etcdLocks struct{ *concurrency.Session }

// openEtcdLocks uses the flow-control windows that etcdstore sets for a DSN.
func openEtcdLocks(tb testing.TB, addrs []string) locks {
	options := []grpc.DialOption{grpc.WithStaticStreamWindowSize(16 << 20), grpc.WithStaticConnWindowSize(16 << 20)}
	c, err := clientv3.New(clientv3.Config{Endpoints: addrs, DialOptions: options, Logger: zap.NewNop()})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = c.Close() })
	session, err := concurrency.NewSession(c, concurrency.WithTTL(int(ttl.Seconds())))
	if err != nil {
		tb.Fatal(err)
	}
	return etcdLocks{session}
}

func (e etcdLocks) acquire(ctx context.Context, key string) (held, error) {
	m := concurrency.NewMutex(e.Session, key)
	return releaseFunc(m.Unlock), m.Lock(ctx)
}
