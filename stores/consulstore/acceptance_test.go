package consulstore_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/soak"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// TestAcceptanceOnACluster runs the shared tests on three servers behind two client agents. They
// share the cluster, and each has a separate prefix.
func TestAcceptanceOnACluster(t *testing.T) {
	t.Parallel()
	servers := testserver.ConsulCluster(t, 3)
	limited := testserver.ConsulAgent(t, servers, testserver.ConsulConfig("limits", map[string]any{}))
	agent := testserver.ConsulAgent(t, servers)
	t.Run("capacity with the default connection limit", func(t *testing.T) {
		acceptance.Capacity{
			Store: opened(t, limited.Addr), Other: store(t, client(t, agent.Addr)),
			Leases: soak.Pick(250, 2000), Waits: soak.Pick(40, 300),
		}.Run(t)
	})
	t.Run("dropped connections fail at most two calls", func(t *testing.T) {
		t.Parallel()
		p, prefix := testserver.NewProxy(t, agent.Addr), consulstore.Prefix("dropped")
		acceptance.DroppedConnections{Store: store(t, client(t, p.Addr), prefix), Forget: p.DropExisting, Other: store(t, client(t, limited.Addr), prefix)}.Run(t)
	})
	t.Run("suite", func(t *testing.T) {
		t.Parallel()
		testSuite(t, agent, testserver.Consul(t), testserver.Consul(t))
	})
	t.Run("failover", func(t *testing.T) {
		t.Parallel()
		testFailover(t, agent)
	})
}

// testSuite runs the checks that every set of stores has to pass. The nodes must belong to different
// clusters, because one cluster has only one vote.
func testSuite(t *testing.T, nodes ...*testserver.ConsulNode) {
	n := 0
	acceptance.Suite{TTL: 2 * time.Second, New: func(t *testing.T) (members []acceptance.Member) {
		n++
		for i, node := range nodes {
			prefix, addr := fmt.Sprint("suite-", n), node.Addr
			s := acceptance.MustOpen(t, consulstore.Opener(), fmt.Sprintf("consul://%s?min-ttl=1s&name=node%d&prefix=%s", addr, i, prefix))
			members = append(members, acceptance.Member{Store: s, Forget: func() {
				if _, err := client(t, addr).KV().DeleteTree(prefix+"/", nil); err != nil {
					t.Fatal(err)
				}
			}})
		}
		return members
	}}.Run(t)
}

// testFailover moves an address away from an agent that keeps its connections open, but
// either has lost contact with the servers or no longer responds.
func testFailover(t *testing.T, node *testserver.ConsulNode) {
	prefix := func(addr string) string { return strings.ReplaceAll(addr, ":", "-") }
	for name, fault := range map[string]http.HandlerFunc{
		"isolated": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "No known Consul servers", http.StatusInternalServerError)
		},
		"unresponsive": testserver.Unresponsive,
	} {
		t.Run(name, acceptance.Failover{
			Start: func(t *testing.T) (string, func()) {
				return testserver.HTTPFailover(t, node.Addr, nil, fault)
			},
			Clients: map[string]func(*testing.T, string) quorum.Store{
				"DSN": func(t *testing.T, addr string) quorum.Store {
					return acceptance.MustOpen(t, consulstore.Opener(), "consul://"+addr+"?min-ttl=1s&prefix="+prefix(addr))
				},
				"supplied": func(t *testing.T, addr string) quorum.Store {
					return store(t, client(t, addr), consulstore.Prefix(prefix(addr)))
				},
			},
		}.Run)
	}
}
