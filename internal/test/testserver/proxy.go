//go:build unix

package testserver

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy is a TCP proxy that can delay and drop traffic. It is safe for concurrent use and stops
// when the test ends.
type Proxy struct {
	// Addr is its host and port.
	Addr string

	ended chan struct{}

	mu     sync.Mutex
	to     []string          // see Move and Balance
	held   [2]bool           // whether requests and responses are held back
	resume chan struct{}     // closed by Resume
	cold   time.Duration     // see DelayFirstResponse
	delay  time.Duration     // see Delay
	conns  map[net.Conn]bool // true after DropExisting
	resets bool              // see ResetExisting

	traffic Traffic
	open    int // connections of clients
	blocked int // see HeldRequests
}

// NewProxy starts a proxy for the server at an address.
func NewProxy(t testing.TB, to string) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{
		Addr: l.Addr().String(), to: []string{to}, ended: make(chan struct{}), resume: make(chan struct{}),
		conns: map[net.Conn]bool{},
	}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { p.serve(&meteredConn{Conn: client, proxy: p}) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		close(p.ended)
		p.Cut()
		all.Wait()
	})
	return p
}

// Silence buffers all traffic, in both directions, until Resume. Connections stay open, and
// new ones are accepted.
func (p *Proxy) Silence() { p.Hold(true, true) }

// Hold is like [Proxy.Silence] for requests, responses or both.
func (p *Proxy) Hold(requests, responses bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held = [2]bool{requests, responses}
}

// HeldRequests returns the number of connections on which a client's data awaits Resume.
func (p *Proxy) HeldRequests() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.blocked
}

// Resume ends a Silence or a Hold, and forwards the buffered data.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held, p.blocked = [2]bool{}, 0
	close(p.resume)
	p.resume = make(chan struct{})
}

// DropExisting drops all further traffic on the existing connections without closing them, as when a NAT
// or load balancer loses its state. New connections work.
func (p *Proxy) DropExisting() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		p.conns[c] = true
	}
}

// ResetExisting is like [Proxy.DropExisting], but resets a dropped connection when its client next sends data.
func (p *Proxy) ResetExisting() {
	p.mu.Lock()
	p.resets = true
	p.mu.Unlock()
	p.DropExisting()
}

// DelayFirstResponse delays the first response on each new connection by d.
func (p *Proxy) DelayFirstResponse(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cold = d
}

// Delay delays everything by d, in both directions.
func (p *Proxy) Delay(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delay = d
}

// Redirect sends new connections to another server. Open connections stay with the previous
// server, as they do after a DNS change.
func (p *Proxy) Redirect(to string) { p.Balance(to) }

// Balance sends new connections to the servers in turn.
func (p *Proxy) Balance(to ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.to = to
}

// Move is like [Proxy.Redirect], but also closes all open connections.
func (p *Proxy) Move(to string) {
	p.Redirect(to)
	p.Cut()
}

// Traffic counts the data that clients have sent through a [Proxy].
type Traffic struct {
	Connections int
	RoundTrips  int // requests that were the first on their connection or followed a response
	Bytes       int
}

// Traffic returns the totals since the proxy started.
func (p *Proxy) Traffic() Traffic {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.traffic
}

// OpenConnections returns the number of connections that clients have open.
func (p *Proxy) OpenConnections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.open
}

// meteredConn adds the requests on a client's connection to the proxy's [Traffic].
type meteredConn struct {
	net.Conn
	proxy   *Proxy
	pending bool // a request awaits its response; guarded by proxy.mu
}

func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	c.proxy.traffic.Bytes += n
	if n > 0 && !c.pending {
		c.pending = true
		c.proxy.traffic.RoundTrips++
	}
	return n, err
}

func (c *meteredConn) Write(b []byte) (int, error) {
	c.proxy.mu.Lock()
	c.pending = false
	c.proxy.mu.Unlock()
	return c.Conn.Write(b)
}

// Cut closes all connections.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		_ = c.Close()
	}
}

// serve forwards one connection until either side closes it.
func (p *Proxy) serve(client net.Conn) {
	defer p.close(client)
	p.mu.Lock()
	to := p.to[p.traffic.Connections%len(p.to)]
	p.traffic.Connections++
	p.open++
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.open--
	}()
	server, err := net.DialTimeout("tcp", to, stopLimit)
	if err != nil {
		return
	}
	defer p.close(server)
	p.mu.Lock()
	p.conns[client], p.conns[server] = false, false
	cold := p.cold
	p.mu.Unlock()
	select {
	case <-p.ended: // Cut may already have run
		return
	default:
	}
	var back sync.WaitGroup
	back.Go(func() {
		p.pass(client, server, 1, cold)
		p.close(client)
	})
	p.pass(server, client, 0, 0)
	p.close(server)
	back.Wait()
}

// close holds the lock because a second Close does not wait for the first, so Cut could return too early.
func (p *Proxy) close(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = c.Close()
	delete(p.conns, c)
}

// pass forwards one direction of a connection: 0 for requests and 1 for responses. It delays the
// first data by cold.
func (p *Proxy) pass(to, from net.Conn, direction int, cold time.Duration) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 && p.mayPass(from, direction, cold) {
			_, err = to.Write(buf[:n])
		}
		cold = 0
		if err != nil {
			return
		}
	}
}

// mayPass waits until data from a connection may be passed on. It reports false if the data is
// to be dropped.
func (p *Proxy) mayPass(from net.Conn, direction int, cold time.Duration) bool {
	p.mu.Lock()
	dropped, resets, delay := p.conns[from], p.resets, p.delay
	p.mu.Unlock()
	if dropped {
		if client, ok := from.(*meteredConn); ok && resets {
			_ = client.Conn.(*net.TCPConn).SetLinger(0)
			_ = client.Close()
		}
		return false
	}
	select {
	case <-time.After(cold + delay):
	case <-p.ended:
		return false
	}
	p.mu.Lock()
	held, resume := p.held[direction], p.resume
	if held && direction == 0 {
		p.blocked++
	}
	p.mu.Unlock()
	if !held {
		return true
	}
	select {
	case <-resume:
		return true
	case <-p.ended:
		return false
	}
}

// HTTPFailover emulates a failover in a cluster with several HTTP endpoints. The
// returned address first leads to an endpoint that forwards to server. After the
// failover, new connections reach server directly, and fault serves the existing ones.
//
// If config is not nil, the endpoint uses it to serve HTTP/2 and to connect to server.
func HTTPFailover(t *testing.T, server string, config *tls.Config, fault http.HandlerFunc) (addr string, failover func()) {
	target := &url.URL{Scheme: "http", Host: server}
	transport := &http.Transport{TLSClientConfig: config.Clone()}
	quiet := log.New(io.Discard, "", 0)
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }, Transport: transport, ErrorLog: quiet}
	var failed atomic.Bool
	endpoint := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if failed.Load() {
			fault(w, r)
		} else {
			forward.ServeHTTP(w, r)
		}
	}))
	endpoint.Config.ErrorLog = quiet
	if config == nil {
		endpoint.Start()
	} else {
		target.Scheme = "https"
		endpoint.TLS = config
		endpoint.EnableHTTP2 = true
		endpoint.StartTLS()
	}
	t.Cleanup(func() {
		endpoint.CloseClientConnections()
		endpoint.Close()
		transport.CloseIdleConnections()
	})
	proxy := NewProxy(t, endpoint.Listener.Addr().String())
	return proxy.Addr, func() {
		proxy.Redirect(server)
		failed.Store(true)
	}
}

// Unresponsive is a fault for [HTTPFailover] that never responds.
func Unresponsive(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // until then, the server does not notice a disconnect
	<-r.Context().Done()
}
