package httpconn_test

import (
	"context"
	"net"
	"net/http/httptrace"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/httpconn"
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
