//go:build unix

package acceptance_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// net/http keeps a connection that it has dialed but not needed. The client sends the last message of a
// TLS handshake, so a proxy sees no new round trip in the first request on such a connection.
func TestFillPoolCountsAnUnusedTLSConnection(t *testing.T) {
	var requests atomic.Int32
	var taken atomic.Bool
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer server.Close()
	p := testserver.NewProxy(t, server.Listener.Addr().String())
	dialer := &tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}
	unused, err := dialer.DialContext(t.Context(), "tcp", p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	acceptance.Await(t, "the end of the handshake", func() bool { return p.Traffic().RoundTrips == 2 })
	client := &http.Client{Transport: &http.Transport{DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		if first := !taken.Swap(true); first {
			return unused, nil
		}
		return dialer.DialContext(ctx, network, addr)
	}}}
	defer client.CloseIdleConnections()

	acceptance.FillPool(t, p, func() {
		if response, err := client.Get("https://" + p.Addr); err == nil {
			_ = response.Body.Close()
		}
	})
	if connections := p.Traffic().Connections; connections != int(requests.Load()) {
		t.Errorf("%d requests opened %d connections, want one each", requests.Load(), connections)
	}
}
