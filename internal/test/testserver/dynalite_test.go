//go:build unix

package testserver

import (
	"io"
	"net"
	"testing"
	"time"
)

func TestDynaliteSurvivesACanceledRequest(t *testing.T) {
	s := Dynalite(t)
	conn, err := net.Dial("tcp", s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(stopLimit))
	if _, err := io.WriteString(conn, "POST / HTTP/1.1\r\nHost: test\r\nContent-Length: 100\r\n\r\n{"); err != nil {
		t.Fatal(err)
	}
	_ = conn.(*net.TCPConn).CloseWrite()
	_, _ = io.Copy(io.Discard, conn) // returns once the server has given up on the request
	if err := s.checkReady(); err != nil {
		t.Fatalf("%v; the log ends with:\n%s", err, s.tail())
	}
}
