//go:build unix

package kubestore_test

import (
	"net/url"
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// docs/stores/kubernetes.md guarantees one connection.
func TestFootprint(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	acceptance.Footprint{
		Opener: kubestore.Opener(),
		Server: node.Addr,
		DSN: func(addr string) string {
			return "kube://" + namespace + "?name=a&kubeconfig=" + url.QueryEscape(kubeconfigVia(t, node, addr))
		},
		Connections: acceptance.ConnectionLimits{Idle: 1, Slots: 1, Loaded: 1, After: 1, Closed: 1},
		Requests:    acceptance.RequestLimits{Free: 12, Waiting: 10, Contended: 15},
	}.Run(t)
}
