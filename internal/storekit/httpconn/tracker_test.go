package httpconn_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/storekit/httpconn"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// TestDroppedConnectionsFailOneRequest checks that requests succeed again after one
// timeout, however many connections were dropped.
func TestDroppedConnectionsFailOneRequest(t *testing.T) {
	for name, http2 := range map[string]bool{"HTTP/1": false, "HTTP/2": true} {
		t.Run(name, func(t *testing.T) {
			const concurrency = 8
			var arrived sync.WaitGroup
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/together" { // forces separate connections over HTTP/1
					arrived.Done()
					arrived.Wait()
				}
			}))
			server.EnableHTTP2 = http2
			server.StartTLS()
			defer server.Close()
			proxy := testserver.NewProxy(t, server.Listener.Addr().String())
			client := server.Client()
			transport := client.Transport.(*http.Transport)
			transport.MaxIdleConnsPerHost, transport.TLSClientConfig.ServerName = concurrency, "example.com"
			defer client.CloseIdleConnections()

			tracker := httpconn.Tracker{Drain: drainer(client, "https://"+proxy.Addr)}
			get := func(path string, limit time.Duration) error {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				r, err := http.NewRequestWithContext(tracker.Trace(ctx), http.MethodGet, "https://"+proxy.Addr+path, nil)
				if err != nil {
					return err
				}
				reply, err := client.Do(r)
				if err == nil {
					err = reply.Body.Close()
				}
				return err
			}
			arrived.Add(concurrency)
			var all sync.WaitGroup
			for range concurrency {
				all.Go(func() {
					if err := get("/together", time.Minute); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
			<-time.After(200 * time.Millisecond) // net/http reports idle times that are slightly too short
			proxy.DropExisting()
			if err := get("/", 2*time.Second); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("request on a dropped connection = %v, want DeadlineExceeded", err)
			}
			failed := 0
			for range concurrency {
				if get("/", time.Minute) != nil {
					failed++
				}
			}
			if failed > 1 { // the first may get a connection that is being closed
				t.Errorf("%d of %d later requests failed", failed, concurrency)
			}
		})
	}
}

// TestReconnectReplacesUntracedConnections also checks that a request with a body survives the
// closing of the stale connection that it was given.
func TestReconnectReplacesUntracedConnections(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Peer", r.RemoteAddr)
	}))
	defer server.Close()
	peer := func(ctx context.Context, size int) string {
		t.Helper()
		r, err := http.NewRequestWithContext(ctx, http.MethodPut, server.URL, strings.NewReader(strings.Repeat("x", size)))
		if err != nil {
			t.Fatal(err)
		}
		response, err := server.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		return response.Header.Get("Peer")
	}
	var tracker httpconn.Tracker
	replaced := 0
	for size := range 50 {
		before := peer(t.Context(), 0)
		tracker.Reconnect()
		if peer(tracker.Trace(t.Context()), size*20) != before {
			replaced++
		}
	}
	if replaced < 25 { // net/http reports idle times that are slightly too short
		t.Errorf("only %d of 50 connections were replaced", replaced)
	}
}

func TestIdleConnectionsAreReplacedOnlyIfOneOfThemFailed(t *testing.T) {
	for name, c := range map[string]struct{ http2, idle, replaced bool }{
		"idle HTTP/1 connection": {idle: true, replaced: true},
		"new HTTP/1 connection":  {},
		"HTTP/2 stream":          {http2: true, idle: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/reset" {
					panic(http.ErrAbortHandler)
				}
				w.Header().Set("Peer", r.RemoteAddr)
			}))
			server.EnableHTTP2 = c.http2
			server.StartTLS()
			defer server.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			tracker := httpconn.Tracker{Drain: drainer(server.Client(), server.URL)}
			peer := func(path string) string {
				r, _ := http.NewRequestWithContext(tracker.Trace(ctx), http.MethodPut, server.URL+path, nil)
				response, err := server.Client().Do(r)
				if err != nil {
					return ""
				}
				defer response.Body.Close()
				return response.Header.Get("Peer")
			}
			if c.idle {
				peer("/")
			}
			peer("/reset")
			before := peer("/")
			<-time.After(200 * time.Millisecond) // net/http reports idle times that are slightly too short
			tracker.Failed()
			if after := peer("/"); before == "" || (after != before) != c.replaced {
				t.Errorf("the next request came from %q, and the previous one from %q", after, before)
			}
		})
	}
}
