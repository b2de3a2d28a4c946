//go:build unix

package consulstore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// Loaded and After follow the maximum in docs/stores/consul.md.
func TestFootprint(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	token := restrictedToken(t, node, "quorum", "nothing")
	acceptance.Footprint{
		Opener:      consulstore.Opener(),
		Server:      node.Addr,
		DSN:         func(addr string) string { return "consul://:" + token + "@" + addr + "?name=a" },
		Connections: acceptance.ConnectionLimits{Idle: 6, Slots: 14, Loaded: 65, After: 64},
		Requests:    acceptance.RequestLimits{Free: 8, Waiting: 10, Contended: 15},
	}.Run(t)
}
