//go:build unix

package testserver

import (
	"net"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// BlackholeAddr returns an address at which connection attempts hang, as they do behind a firewall that
// drops packets. It uses a listening socket with a full backlog.
func BlackholeAddr(t testing.TB) (addr string) {
	t.Helper()
	fd, addr := bind(t)
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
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
	_, addr = bind(t)
	return addr
}

// bind reserves an address for the test with a socket that is not yet listening.
func bind(t testing.TB) (fd int, addr string) {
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
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte(net.ParseIP(Host()).To4())}); err != nil {
		t.Fatal(err)
	}
	name, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return fd, net.JoinHostPort(Host(), strconv.Itoa(name.(*syscall.SockaddrInet4).Port))
}
