package kubestore_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
	"github.com/quorumlock/quorum/storetest"
)

// TestConformanceKubernetes runs the conformance suite on the real Lease registry, with a separate
// prefix for each check and only the documented Role. The suite advances the clients' clocks,
// because votes expire by them.
func TestConformanceKubernetes(t *testing.T) {
	node := testserver.Leases(t, testserver.LeasesRole(documentedRole(t)))
	kubeconfig := node.Kubeconfig(node.User)
	var prefixes sync.Map
	var mu sync.Mutex
	var stores []*clocks
	open := func(t *testing.T, prefix string) *kubestore.Store {
		s := open(t, kubeconfig, "prefix", prefix)
		mu.Lock()
		defer mu.Unlock()
		stores = append(stores, newClocks(s))
		return s
	}
	storetest.Run(t, storetest.Factory{
		New: func(t *testing.T) quorum.Store {
			prefix := fmt.Sprintf("check-%d", len(stores))
			s := open(t, prefix)
			prefixes.Store(s, prefix)
			return s
		},
		Second: func(t *testing.T, first quorum.Store) quorum.Store {
			prefix, _ := prefixes.Load(first)
			return open(t, prefix.(string))
		},
		Advance: func(d time.Duration) {
			for _, x := range stores {
				x.Advance(d)
				x.wall = x.wall.Add(d)
			}
		},
	})
}
