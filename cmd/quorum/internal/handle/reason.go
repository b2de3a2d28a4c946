//go:build unix

package handle

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// A renewer that ends without a release leaves the reason in a file next to its socket. quorum held and
// quorum release report it, and the latter removes it.

const (
	reasonFile = "reason"
	// reasonLifetime keeps the files of handles that are never released on this machine from accumulating.
	reasonLifetime = 24 * time.Hour
)

func reasonPath(socket string) string { return filepath.Join(filepath.Dir(socket), reasonFile) }

func LeaveReason(h Handle, reason error) {
	if socket := SocketPath(h); inOwnDirectory(socket) {
		_ = os.WriteFile(reasonPath(socket), []byte(reason.Error()), 0o600) // without it, clients use the stores
	}
}

// ReadReason returns why the renewer of h has ended, or nil if it has left no reason.
func ReadReason(h Handle) error {
	socket := SocketPath(h)
	if !inOwnDirectory(socket) {
		return nil
	}
	text, _ := os.ReadFile(reasonPath(socket))
	if len(text) == 0 {
		return nil
	}
	return &exit.Error{Code: exit.Lost, Err: errors.New(string(text))}
}

// RemoveOldReasons removes this user's directories whose reason is older than reasonLifetime.
func RemoveOldReasons() {
	reasons, _ := filepath.Glob(filepath.Join(os.TempDir(), socketDirectoryPattern, reasonFile))
	for _, path := range reasons {
		info, err := os.Lstat(path)
		if err == nil && inOwnDirectory(path) && time.Since(info.ModTime()) > reasonLifetime {
			RemoveSocket(filepath.Join(filepath.Dir(path), socketFile))
		}
	}
}
