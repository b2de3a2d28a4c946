//go:build !linux && !darwin

package pgstore

import "net"

// hasInput cannot inspect a socket on this system, so only a failed write reveals a closed connection.
func hasInput(net.Conn) bool { return false }
