//go:build unix

package mongostore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mongostore"
)

// The connections under load and Free follow the connections and requests in the package documentation.
func TestFootprint(t *testing.T) {
	t.Parallel()
	acceptance.Footprint{
		Opener: mongostore.Opener(),
		Server: testserver.NewSecureMongoDB(t, testserver.NewCertificates(t)).Addr(),
		DSN: func(addr string) string {
			return "mongodb://root:root@" + addr + "/locks?name=a&directConnection=true&authSource=admin"
		},
		Connections: acceptance.ConnectionLimits{Idle: 6, Slots: 36, Loaded: 30, After: 30}, // a slot's waiter can use all 32 turns of kvstore
		Requests:    acceptance.RequestLimits{Free: 6, Waiting: 40, Contended: 10},
	}.Run(t)
}
