//go:build unix

package etcdstore_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

func TestConnectionDroppedWhileIdleCostsNoCall(t *testing.T) {
	t.Parallel()
	node, _, _ := fresh(t)
	calls := map[string]func(t *testing.T, s *etcdstore.Store, held quorum.Request){
		"Acquire": func(t *testing.T, s *etcdstore.Store, held quorum.Request) {
			var all sync.WaitGroup
			for i := range 40 { // more than may have a copy on the old connections
				r := newRequest(fmt.Sprint(held.Key, i), owner())
				all.Go(func() {
					if _, err := s.Acquire(t.Context(), r); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
		},
		"Extend":  func(t *testing.T, s *etcdstore.Store, held quorum.Request) { mustExtend(t, s, held) },
		"Release": func(t *testing.T, s *etcdstore.Store, held quorum.Request) { mustRelease(t, s, held) },
	}
	var all sync.WaitGroup // unlike t.Parallel, this lets all cases wait together
	for name, call := range calls {
		for _, endpoints := range []int{1, 3} {
			all.Go(func() {
				t.Run(fmt.Sprintf("%s with %d endpoints", name, endpoints), func(t *testing.T) {
					var gateways []*testserver.Proxy
					var addrs []string
					for range endpoints {
						p := testserver.NewProxy(t, node.Addr)
						gateways, addrs = append(gateways, p), append(addrs, p.Addr)
					}
					s := store(t, clientOf(t, clientv3.Config{Endpoints: addrs}))
					if name == "Acquire" { // a client from a DSN has keepalives
						s = opened(t, "etcd://"+strings.Join(addrs, ",")+"?name=a")
					}
					held := newRequest(t.Name(), owner())
					held.TTL = maxTTL
					mustAcquire(t, s, held)
					etcdstore.MakeIdle(s)
					for _, p := range gateways {
						await(t, slack, "a connection to each endpoint", func() bool { return p.OpenConnections() > 0 })
						p.DropExisting()
					}
					call(t, s, held)
				})
			})
		}
	}
	all.Wait()
}

func opened(t *testing.T, dsn string) *etcdstore.Store {
	t.Helper()
	set, err := quorum.Open(t.Context(), []string{dsn}, etcdstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = set.Close() })
	s, ok := quorum.As[*etcdstore.Store](set.Members()[0])
	if !ok {
		t.Fatal("the member is not an etcd store")
	}
	return s
}

func TestIdleConnectionThatWorksCostsNothing(t *testing.T) {
	t.Parallel()
	node, _, _ := fresh(t)
	w, c := wired(t, node)
	s, r := store(t, c), newRequest("k", owner())
	r.Limit = slack
	mustAcquire(t, s, r)
	w.take()
	etcdstore.MakeIdle(s)
	mustRelease(t, s, r)
	if sent := w.take(); sent != "txn" {
		t.Errorf("the release sent %q, want one transaction", sent)
	}
}
