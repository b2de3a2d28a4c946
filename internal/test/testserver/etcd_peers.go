//go:build unix

package testserver

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
	"testing"
)

// IsolableEtcdCluster is like [EtcdCluster], but routes the traffic between members through proxies.
// The returned function permanently cuts a member off from its peers. Clients can still reach it.
func IsolableEtcdCluster(t testing.TB, members int, options ...EtcdOption) (nodes []*EtcdNode, isolate func(*EtcdNode)) {
	t.Helper()
	c := ReplicatedEtcd(t, members, options...)
	return c.Nodes, func(n *EtcdNode) { c.Isolate(slices.Index(c.Nodes, n)) }
}

// peerNetwork connects the members of a cluster.
type peerNetwork struct {
	mu    sync.Mutex
	links map[string]peerLink // by advertised peer URL for etcd, and by host for Consul
}

// peerLink is the connection of one member to a peerNetwork.
type peerLink struct {
	connected context.Context
	cut       context.CancelFunc
}

func (p *peerNetwork) link(peerURL string) peerLink {
	p.mu.Lock()
	defer p.mu.Unlock()
	l, ok := p.links[peerURL]
	if !ok {
		l.connected, l.cut = context.WithCancel(context.Background())
		p.links[peerURL] = l
	}
	return l
}

// restore reverses the cut of a member's link.
func (p *peerNetwork) restore(peerURL string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.links, peerURL)
}

// add starts a proxy for the peer address of n, and makes n advertise it.
func (p *peerNetwork) add(t testing.TB, n *EtcdNode) {
	listener, err := net.Listen("tcp", net.JoinHostPort(Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	n.advertised = listener.Addr().String()
	quiet, transport := log.New(io.Discard, "", 0), &http.Transport{}
	forward := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: n.peer}) },
		Transport: transport, FlushInterval: -1, ErrorLog: quiet,
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	server := &http.Server{ErrorLog: quiet, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		// Raft requests name their sender in a header.
		for _, peerURL := range []string{"http://" + n.advertised, r.Header.Get("X-PeerURLs")} {
			connected := p.link(peerURL).connected
			if connected.Err() != nil {
				panic(http.ErrAbortHandler)
			}
			defer context.AfterFunc(connected, cancel)() // ends without blocking
		}
		forward.ServeHTTP(w, r.WithContext(ctx))
	})}
	go func() { _ = server.Serve(listener) }() // ends when the test closes the server
	t.Cleanup(func() {
		_ = server.Close()
		transport.CloseIdleConnections()
	})
}
