//go:build unix

package testserver

import (
	"net"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// BlackholeAddr returns an address at which connection attempts hang, as they do behind a firewall that
// drops packets. It uses a listening socket with a full backlog.
func BlackholeAddr(t testing.TB) (addr string) {
	t.Helper()
	fd, port := bind(t, Host())
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	addr = net.JoinHostPort(Host(), strconv.Itoa(port))
	for range 10 {
		c, err := net.DialTimeout("tcp", addr, 200*time.Millisecond)
		if err != nil {
			return addr
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	t.Fatal("a socket with a backlog of 0 accepted ten connections")
	return ""
}

// RefusingAddr returns an address that refuses connections until the test ends.
func RefusingAddr(t testing.TB) (addr string) {
	t.Helper()
	_, port := bind(t, Host())
	return net.JoinHostPort(Host(), strconv.Itoa(port))
}

// freePort returns a port of [Host] for a server. The port stays reserved until the test ends.
// Otherwise, a concurrent test could get the port of a stopped server, and that server's clients
// would write to the wrong one.
func freePort(t testing.TB) int {
	t.Helper()
	return freePortOn(t, Host())
}

func freePortOn(t testing.TB, host string) int {
	t.Helper()
	if runtime.GOOS != "linux" { // only Linux lets a server listen on a reserved port
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		return l.Addr().(*net.TCPAddr).Port
	}
	fd, port := bind(t, host)
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		t.Fatal(err)
	}
	return port
}

// bind reserves a port for the test with a socket that is not yet listening.
func bind(t testing.TB, host string) (fd, port int) {
	t.Helper()
	syscall.ForkLock.RLock() // SOCK_CLOEXEC is not portable
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte(net.ParseIP(host).To4())}); err != nil {
		t.Fatal(err)
	}
	name, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return fd, name.(*syscall.SockaddrInet4).Port
}
