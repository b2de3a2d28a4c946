//go:build unix

package acceptance

import (
	"sync"
	"testing"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// FillPool leaves an HTTP/1 client with more idle connections through p than any call has tries. send
// makes a request that the client does not combine with concurrent ones.
func FillPool(t *testing.T, p *testserver.Proxy, send func()) {
	t.Helper()
	const connections = 8
	var requests sync.WaitGroup
	defer requests.Wait()
	p.Silence()
	defer p.Resume()
	for range connections {
		requests.Go(send) // ends after Resume
	}
	Await(t, "a request on each connection", func() bool { return p.HeldRequests() >= connections })
}
