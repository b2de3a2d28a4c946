//go:build linux || darwin

package pgstore

import (
	"crypto/tls"
	"net"
	"syscall"
)

// hasInput reports whether data, the end of the stream or an error is pending on c. It neither blocks nor
// consumes data, and returns false if a custom dialer hides the socket.
func hasInput(c net.Conn) (pending bool) {
	if encrypted, ok := c.(*tls.Conn); ok {
		c = encrypted.NetConn()
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	// Read would wait for pgx's background reader, which can remain blocked after a slow write.
	_ = raw.Control(func(fd uintptr) { // if the socket is closed, the statement's write fails
		var b [1]byte
		_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		pending = err != syscall.EAGAIN
	})
	return pending
}
