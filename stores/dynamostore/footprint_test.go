//go:build unix

package dynamostore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/dynamostore"
)

// Loaded and After guard the documented limit of 32 concurrent requests, and Free the requests in docs/stores/dynamodb.md.
func TestFootprint(t *testing.T) {
	t.Parallel()
	server := testserver.Dynalite(t)
	acceptance.Footprint{
		Opener:      dynamostore.Opener(),
		Server:      server.Addr,
		DSN:         func(addr string) string { return table{"http://" + addr, testserver.DynaliteTable}.dsn() },
		Connections: acceptance.ConnectionLimits{Idle: 4, Slots: 14, Loaded: 40, After: 40},
		Requests:    acceptance.RequestLimits{Free: 5, Waiting: 30, Contended: 10},
	}.Run(t)
}
