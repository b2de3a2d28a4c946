//go:build unix

package etcdstore_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// leaderFirst returns the members of a cluster, starting with its leader.
func leaderFirst(t *testing.T, nodes []*testserver.EtcdNode) []*testserver.EtcdNode {
	t.Helper()
	c, leader := client(t, nodes...), -1
	await(t, slack, "a leader to be elected", func() bool {
		leader = slices.IndexFunc(nodes, func(n *testserver.EtcdNode) bool {
			status, err := c.Status(t.Context(), n.Addr)
			return err == nil && status.Leader == status.Header.MemberId
		})
		return leader >= 0
	})
	return slices.Concat(nodes[leader:], nodes[:leader])
}

func TestFailoverDoesNotStrandClients(t *testing.T) {
	clients := map[string]func(*testing.T, string) quorum.Store{
		"DSN client": func(t *testing.T, addr string) quorum.Store {
			return acceptance.MustOpen(t, etcdstore.Opener(), "etcd://"+addr)
		},
		"user client": func(t *testing.T, addr string) quorum.Store {
			return store(t, clientOf(t, clientv3.Config{Endpoints: strings.Split(addr, ",")}))
		},
	}
	for _, scenario := range []string{"leader freezes", "address moves"} {
		t.Run(scenario, acceptance.Failover{Clients: clients, MaxTTL: 10 * time.Second, Start: func(t *testing.T) (string, func()) {
			nodes := leaderFirst(t, testserver.EtcdCluster(t, 3))
			proxy := testserver.NewProxy(t, nodes[0].Addr)
			addr := proxy.Addr
			if scenario == "leader freezes" {
				addr = nodes[0].Addr + "," + nodes[1].Addr + "," + nodes[2].Addr
			}
			return addr, func() {
				nodes[0].Stall()
				proxy.Redirect(leaderFirst(t, nodes[1:])[0].Addr)
			}
		}}.Run)
	}
}

func TestLeasesSurviveLeaderChangeUnderLoad(t *testing.T) {
	t.Parallel()
	const ttl = 20 * time.Second
	nodes := testserver.EtcdCluster(t, 3)
	locks := acceptance.Locker(t, store(t, client(t, nodes...)), quorum.TTL(ttl), quorum.MaxTTL(ttl), quorum.CallLimit(3*time.Second))
	await(t, slack, "initialization", func() bool { return locks.Init(t.Context()) == nil })
	leases := make([]*quorum.Lease, soak.Pick(50, 500))
	var all sync.WaitGroup
	for i := range leases {
		all.Go(func() {
			var err error
			if leases[i], err = locks.Acquire(t.Context(), fmt.Sprint("held", i), quorum.Wait(time.Minute)); err != nil {
				t.Error(err)
			}
		})
	}
	if all.Wait(); t.Failed() {
		return
	}
	ctx, stop := context.WithCancel(t.Context())
	defer all.Wait()
	defer stop()
	var cycles atomic.Int64
	for i := range soak.Pick(8, 64) {
		all.Go(func() {
			for last := int64(0); ctx.Err() == nil; time.Sleep(soak.Pick(50*time.Millisecond, 0)) {
				if lease, err := locks.Acquire(ctx, fmt.Sprint("busy", i)); err == nil {
					if lease.Token() <= last {
						t.Errorf("fencing token %d is not above %d", lease.Token(), last)
					}
					last = lease.Token()
					_ = lease.Release(ctx) // it may time out during the election
					cycles.Add(1)
				}
			}
		})
	}
	await(t, slack, "the load to start", func() bool { return cycles.Load() > 50 })
	leaderFirst(t, nodes)[0].Stop()
	killed, before := time.Now(), cycles.Load()
	await(t, 2*slack, "all leases to be renewed by the new leader", func() bool {
		return cycles.Load() > before+100 && !slices.ContainsFunc(leases, func(l *quorum.Lease) bool {
			if l.Remaining() <= 0 {
				t.Fatalf("%s was lost", l.Key())
			}
			return time.Since(killed)+l.Remaining() <= ttl
		})
	})
}
