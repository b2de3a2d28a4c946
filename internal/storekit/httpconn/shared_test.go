package httpconn_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/storekit/httpconn"
)

// drainer returns a [httpconn.Tracker.Drain] function for a client. It replaces the Tracker's short
// timeout, which a loaded machine could reach before the request is written.
func drainer(client *http.Client, url string) func(context.Context) {
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: cancel})
		r, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		r.Header.Set("Connection", "close")
		if response, err := client.Do(r); err == nil {
			_ = response.Body.Close()
		}
	}
}

// sharedServer is an HTTP/2 server whose client is shared between a Tracker and an application.
type sharedServer struct {
	*httptest.Server
	tracker httpconn.Tracker
	finish  chan struct{} // completes the response of /stream
}

func newSharedServer(t *testing.T) *sharedServer {
	s := &sharedServer{finish: make(chan struct{})}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Peer", r.RemoteAddr)
		switch r.URL.Path {
		case "/hang":
			<-r.Context().Done()
		case "/stream":
			w.(http.Flusher).Flush()
			select {
			case <-s.finish:
			case <-r.Context().Done():
			}
		}
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

// peer sends a traced request and returns the client's address, which identifies the connection.
func (s *sharedServer) peer(t *testing.T, path string, limit time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	r, _ := http.NewRequestWithContext(s.tracker.Trace(ctx), http.MethodGet, s.URL+path, nil)
	response, err := s.Client().Do(r)
	if err != nil {
		return "", err
	}
	return response.Header.Get("Peer"), response.Body.Close()
}

func TestFailureSparesOtherRequestsOnTheConnection(t *testing.T) {
	reconnect := func(_ *testing.T, s *sharedServer) { s.tracker.Reconnect() }
	timeout := func(t *testing.T, s *sharedServer) { _, _ = s.peer(t, "/hang", 500*time.Millisecond) }
	for name, c := range map[string]struct {
		fail   func(*testing.T, *sharedServer)
		drains bool
	}{
		"server error":               {reconnect, true},
		"timeout":                    {timeout, true},
		"server error without Drain": {reconnect, false},
		"timeout without Drain":      {timeout, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSharedServer(t)
			if c.drains {
				s.tracker.Drain = drainer(s.Client(), s.URL+"/hang")
			}
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+"/stream", nil)
			stream, err := s.Client().Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer stream.Body.Close()
			before, err := s.peer(t, "/", time.Minute)
			if err != nil || before != stream.Header.Get("Peer") {
				t.Fatalf("the requests do not share a connection: %v", err)
			}
			abandoned := s.tracker.Abandoned()
			c.fail(t, s)
			if after, err := s.peer(t, "/", time.Minute); err != nil || (after != before) != c.drains {
				t.Errorf("the next request came from %s (%v), and the previous one from %s", after, err, before)
			}
			select {
			case <-abandoned:
			default:
				if c.drains {
					t.Error("Abandoned did not report the new connection")
				}
			}
			close(s.finish)
			if _, err := io.ReadAll(stream.Body); err != nil {
				t.Errorf("the application's request failed: %v", err)
			}
		})
	}
}

func TestConnectionWithoutDrainIsClosedOnlyIfAllRequestsFail(t *testing.T) {
	for name, successes := range map[string]int{"all fail": 0, "half fail": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSharedServer(t)
			first, _ := s.peer(t, "/", time.Minute)
			s.tracker.Reconnect()
			for range successes + 1 {
				_, _ = s.peer(t, "/", time.Minute)
			}
			<-time.After(httpconn.FailureLimit)
			s.tracker.Reconnect()
			// The first request may get the connection that is being closed.
			if last, _ := s.peer(t, "/", time.Minute); (last == first) != (successes > 0) {
				t.Errorf("the last request came from %q, and the first from %q", last, first)
			}
		})
	}
}
