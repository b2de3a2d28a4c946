package consulstore_test

import (
	"fmt"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/testserver"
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
