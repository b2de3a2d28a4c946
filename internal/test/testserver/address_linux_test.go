package testserver

import (
	"net"
	"testing"
)

func TestPortOfAServerIsNotGivenToAnotherListener(t *testing.T) {
	// Linux picks among some thousands of ports, so many listeners would hit one of these.
	reserved := map[int]bool{}
	for range 100 {
		reserved[freePort(t)] = true
	}
	for range 2000 {
		l, err := net.Listen("tcp", net.JoinHostPort(Host(), "0"))
		if err != nil {
			t.Fatal(err)
		}
		port := l.Addr().(*net.TCPAddr).Port
		_ = l.Close()
		if reserved[port] {
			t.Fatalf("a listener got the reserved port %d", port)
		}
	}
}
