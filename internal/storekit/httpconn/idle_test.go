package httpconn_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/storekit/httpconn"
)

func TestConnectionThatWasIdleForLongIsNotUsed(t *testing.T) {
	for idle, wantClosed := range map[time.Duration]bool{httpconn.MaxIdle / 2: false, httpconn.MaxIdle + time.Second: true} {
		conn, peer := net.Pipe()
		var tracker httpconn.Tracker
		trace := httptrace.ContextClientTrace(tracker.Trace(context.Background()))
		trace.GotConn(httptrace.GotConnInfo{Conn: conn, Reused: true, WasIdle: true, IdleTime: idle})
		if closed := conn.SetDeadline(time.Time{}) != nil; closed != wantClosed {
			t.Errorf("after %v: closed = %v, want %v", idle, closed, wantClosed)
		}
		_ = peer.Close()
	}
}

// lateReader reports a failed read late, as if its goroutine had been preempted.
type lateReader struct{ net.Conn }

func (c lateReader) Read(data []byte) (int, error) {
	n, err := c.Conn.Read(data)
	if err != nil {
		time.Sleep(time.Millisecond)
	}
	return n, err
}

// answerAll responds to each request on conn until that is closed.
func answerAll(conn net.Conn) {
	for in := bufio.NewReader(conn); ; {
		r, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(conn, "HTTP/1.1 204 No Content\r\n\r\n")
	}
}

func TestLargeRequestMovesFromAnIdleConnectionToANewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dials := 0
		transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			dials++
			near, far := net.Pipe()
			go answerAll(far) // exits when the transport closes the connection
			return lateReader{near}, nil
		}}
		var tracker httpconn.Tracker
		for range 2 {
			body := strings.NewReader(strings.Repeat("x", 64<<10)) // exceeds the transport's write buffer
			r, err := http.NewRequestWithContext(tracker.Trace(t.Context()), http.MethodPut, "http://server.invalid", body)
			if err != nil {
				t.Fatal(err)
			}
			if reply, err := transport.RoundTrip(r); err != nil {
				t.Error(err)
			} else {
				_ = reply.Body.Close()
			}
			time.Sleep(httpconn.MaxIdle + time.Second)
		}
		if dials != 2 {
			t.Errorf("the requests used %d connections, want 2", dials)
		}
		transport.CloseIdleConnections()
		time.Sleep(time.Second) // lets the last read return
	})
}
