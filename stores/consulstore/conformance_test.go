package consulstore_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
	"github.com/quorumlock/quorum/storetest"
)

// TestConformanceWithOpenerOverTLS runs the conformance suite on three servers behind two client
// agents, with stores made by Opener: over TLS, with a client certificate, and with a token that has
// only the permissions in the package documentation.
func TestConformanceWithOpenerOverTLS(t *testing.T) {
	c := testserver.NewCertificates(t)
	acl, https := testserver.ConsulTokens(management), testserver.ConsulTLS(c.CA, c.Server.Cert, c.Server.Key)
	servers := testserver.ConsulCluster(t, 3, acl)
	token := restrictedToken(t, servers[0], "checks", "")
	for _, server := range servers { // an agent would cache the response of a server that lacks the token
		await(t, "the token to be replicated", func() bool {
			_, _, err := tokenClient(t, server, token).ACL().TokenReadSelf(&api.QueryOptions{AllowStale: true})
			return err == nil
		})
	}
	node, other := testserver.ConsulAgent(t, servers, acl, https), testserver.ConsulAgent(t, servers, acl, https)
	t.Run("documented permissions suffice", func(t *testing.T) {
		agents := []*testserver.ConsulNode{node, other}
		acceptance.BasicOperations(t, func() quorum.Store {
			slices.Reverse(agents)
			return store(t, tokenClient(t, agents[0], token), consulstore.Prefix("checks/everyday"))
		})
	})
	files := func(ca string, client testserver.KeyPair) string {
		return "?name=a&prefix=checks/dsn&ca=" + ca + "&cert=" + client.Cert + "&key=" + client.Key
	}
	acceptance.MutualTLS{
		Opener: consulstore.Opener(),
		Good:   "consuls://:" + token + "@" + node.AddrTLS + files(c.CA, c.Client),
		Bad: map[string]string{
			"consuls://" + node.AddrTLS + files(c.OtherCA, c.Client): "the client does not trust the authority",
			"consuls://" + node.AddrTLS + "?name=a&ca=" + c.CA:       "the server asks for a client certificate",
			"consuls://" + node.AddrTLS + files(c.CA, c.Expired):     "the client's certificate has expired",
			"consul://" + node.AddrTLS + "?name=a":                   "the server speaks TLS on this port",
			"consuls://" + node.Addr + files(c.CA, c.Client):         "the server does not speak TLS on this port",
		},
	}.Run(t)
	var n atomic.Int32
	var prefixes sync.Map
	open := func(t *testing.T, agent *testserver.ConsulNode, prefix string) quorum.Store {
		query := url.Values{
			"ca": {c.CA}, "cert": {c.Client.Cert}, "key": {c.Client.Key}, "min-ttl": {minTTL.String()}, "prefix": {prefix}, "name": {"a"},
		}
		dsn := url.URL{Scheme: "consuls", Host: agent.AddrTLS, User: url.UserPassword("", token), RawQuery: query.Encode()}
		s, err := consulstore.Opener().Open(t.Context(), &dsn)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.(*consulstore.Store).Close() })
		prefixes.Store(s, prefix)
		return s
	}
	t.Setenv("CONSUL_HTTP_TOKEN", "another")  // has no effect
	t.Setenv("CONSUL_NAMESPACE", "elsewhere") // ignored as well
	run := storetest.Factory{
		New: func(t *testing.T) quorum.Store { return open(t, node, fmt.Sprintf("checks/%d", n.Add(1))) },
		Second: func(t *testing.T, first quorum.Store) quorum.Store {
			prefix, _ := prefixes.Load(first)
			return open(t, other, prefix.(string))
		},
		Parallel: true,
	}
	storetest.Run(t, run)
}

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
