//go:build unix

package etcdstore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// docs/stores/etcd.md guarantees one connection, regardless of the load.
func TestFootprint(t *testing.T) {
	t.Parallel()
	acceptance.Footprint{
		Opener:      etcdstore.Opener(),
		Server:      newPasswordServer(t).Addr,
		DSN:         workerDSN,
		Connections: acceptance.ConnectionLimits{Idle: 1, Slots: 1, Loaded: 1, After: 1},
		Requests:    acceptance.RequestLimits{Free: 4, Waiting: 6, Contended: 10},
	}.Run(t)
}
