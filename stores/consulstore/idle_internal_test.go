package consulstore

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// gatewayTimeout is how long a gatewayConn may be idle.
const gatewayTimeout = 4 * time.Minute

// gatewayConn silently discards all data once it has been idle for too long.
type gatewayConn struct {
	net.Conn
	used atomic.Pointer[time.Time]
}

func (c *gatewayConn) Write(data []byte) (int, error) {
	if used := c.used.Load(); used != nil && time.Since(*used) > gatewayTimeout {
		return len(data), nil
	}
	c.used.Store(new(time.Now()))
	return c.Conn.Write(data)
}

// pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// serveHTTP2 starts an in-memory agent that lists one key, and returns a TLS dialer that reaches it through a gateway.
func serveHTTP2(t *testing.T) func(ctx context.Context, _, _ string) (net.Conn, error) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	cert, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
		NextProtos:   []string{"h2"}, InsecureSkipVerify: true, SessionTicketsDisabled: true,
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 {
			t.Errorf("the request used %s, want HTTP/2", r.Proto)
		}
		w.Header().Set("X-Consul-LastContact", "0")
		_, _ = io.WriteString(w, `["k"]`)
	})}
	listener := make(pipeListener)
	go func() { _ = server.Serve(listener) }() // exits when the server is closed
	t.Cleanup(func() { _ = server.Close() })
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		near, far := net.Pipe()
		listener <- tls.Server(far, config)
		conn := tls.Client(&gatewayConn{Conn: near}, config)
		return conn, conn.HandshakeContext(ctx)
	}
}

func TestHTTP2ConnectionThatWasDroppedWhileIdleCostsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opened, err := open(t.Context(), &url.URL{Scheme: "consuls", Host: "agent.invalid", RawQuery: "name=a"})
		if err != nil {
			t.Fatal(err)
		}
		s := opened.(*Store)
		defer func() { _ = s.Close() }()
		dial, dials := serveHTTP2(t), 0
		s.owned.(*connections).DialTLSContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			dials++
			return dial(ctx, network, addr)
		}
		for _, step := range []struct {
			idle  time.Duration
			dials int
		}{{0, 1}, {30 * time.Second, 1}, {gatewayTimeout + time.Second, 2}} {
			time.Sleep(step.idle)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := s.listKeys(ctx, "quorum/", "")
			cancel()
			if err != nil || dials != step.dials {
				t.Errorf("after %v: %v with %d connections in total, want success with %d", step.idle, err, dials, step.dials)
			}
		}
	})
}
