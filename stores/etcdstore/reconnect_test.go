package etcdstore_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

func TestConcurrentReconnectsKeepEndpointsOfSharedClient(t *testing.T) {
	want := []string{testserver.RefusingAddr(t), "http://" + testserver.RefusingAddr(t)}
	c := clientOf(t, clientv3.Config{Endpoints: want})
	c.ActiveConnection().Connect()
	var all sync.WaitGroup
	for i := range 4 {
		s := store(t, c, etcdstore.Prefix(fmt.Sprint("prefix", i)))
		all.Go(func() {
			for range 50 {
				etcdstore.Reconnect(s)
			}
		})
	}
	all.Wait()
	if got := c.Endpoints(); !slices.Equal(got, want) {
		t.Errorf("endpoints = %q, want %q", got, want)
	}
}

// The application's requests do not wait for a connection, so they fail if there is a moment at
// which no endpoint is reachable.
func TestReconnectDoesNotFailOtherRequests(t *testing.T) {
	c := client(t, testserver.Etcd(t))
	s, kv := store(t, c), etcdserverpb.NewKVClient(c.ActiveConnection())
	done := make(chan struct{})
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for !t.Failed() {
				select {
				case <-done:
					return
				default:
				}
				if _, err := kv.Put(t.Context(), &etcdserverpb.PutRequest{Key: []byte("application")}); err != nil {
					t.Errorf("the application's request failed: %v", err)
				}
			}
		})
	}
	for range 300 {
		etcdstore.Reconnect(s)
		time.Sleep(2 * time.Millisecond)
	}
	close(done)
	all.Wait()
}

func TestEndpointAliasNamesTheSameServer(t *testing.T) {
	for endpoint, want := range map[string]string{
		"etcd-1:2379":           "etcd-1:02379",
		"[::1]:2379":            "[::1]:02379",
		"https://etcd-1:2379/":  "https://etcd-1:02379/",
		"unix-1:2379":           "unix-1:02379",
		"unix://localhost:2379": "unix://localhost:2379",
		"unixs:///run/etcd":     "unixs:///run/etcd",
	} {
		if got := etcdstore.EndpointAlias(endpoint); got != want {
			t.Errorf("alias of %q = %q, want %q", endpoint, got, want)
		}
	}
}
