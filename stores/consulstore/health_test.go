package consulstore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/testserver"
)

func TestReadOnlyAccountCanMonitor(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	writer := restrictedToken(t, node, "quorum", "")
	reader := createToken(t, node, "monitor", `key_prefix "quorum" { policy = "read" }
session_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }`)
	acceptance.ReadOnlyAccount(t, store(t, tokenClient(t, node, writer)), store(t, tokenClient(t, node, reader)))
}
