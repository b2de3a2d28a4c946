package consulstore_test

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// overHTTP2 opens a store that reaches the node through an HTTP/2 proxy, and counts its connections.
// intercept reports whether it has responded to a request.
func overHTTP2(t *testing.T, node *testserver.ConsulNode, intercept func(http.ResponseWriter, *http.Request) bool) (quorum.Store, *atomic.Int32) {
	t.Helper()
	c := testserver.NewCertificates(t)
	pair, err := tls.LoadX509KeyPair(c.Server.Cert, c.Server.Key)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(testserver.Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	quiet, connections := log.New(io.Discard, "", 0), new(atomic.Int32)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.Addr})
	proxy.ErrorLog = quiet
	server := &httptest.Server{
		Listener: listener, EnableHTTP2: true, TLS: &tls.Config{Certificates: []tls.Certificate{pair}},
		Config: &http.Server{
			ErrorLog: quiet,
			Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !intercept(w, r) {
					proxy.ServeHTTP(w, r)
				}
			}),
			ConnState: func(_ net.Conn, state http.ConnState) {
				if state == http.StateNew {
					connections.Add(1)
				}
			},
		},
	}
	server.StartTLS()
	t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	return acceptance.MustOpen(t, consulstore.Opener(), "consuls://"+listener.Addr().String()+"?name=a&min-ttl=1s&ca="+c.CA), connections
}

func TestReconnectingSparesRequestsInFlight(t *testing.T) {
	_, node := fresh(t)
	var failing atomic.Bool
	arrived, resume := make(chan struct{}), make(chan struct{})
	s, connections := overHTTP2(t, node, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("keys") {
			close(arrived)
			select {
			case <-resume:
			case <-r.Context().Done():
			}
		} else if failing.CompareAndSwap(true, false) {
			http.Error(w, "No known Consul servers", http.StatusInternalServerError)
			return true
		}
		return false
	})
	listed := make(chan error, 1)
	go func() { // ends with the request, which has a timeout
		_, err := s.(quorum.Lister).List(t.Context(), longRequest(""), "")
		listed <- err
	}()
	<-arrived
	failing.Store(true)
	cycle(t, s, "k") // the acquisition is repeated on a new connection
	close(resume)
	if err := <-listed; err != nil || connections.Load() != 2 {
		t.Errorf("List = %v with %d connections, want success and 2", err, connections.Load())
	}
}
