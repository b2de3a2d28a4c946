//go:build !linux && !darwin

package platform

import (
	"fmt"
	"io/fs"
	"os"
	"runtime"

	"github.com/quorumlock/quorum"
)

// BootID returns an error that matches [quorum.ErrUnsupported]. On this platform, the standard
// library offers neither a boot ID nor a system-wide monotonic clock that includes suspend time.
// Without them, a lock could expire too early or too late.
func BootID() (string, error) {
	return "", fmt.Errorf("%w: file and SQLite stores need Linux or macOS, not %s; "+
		"use a memory store or a server", quorum.ErrUnsupported, runtime.GOOS)
}

// Identity is never called where there is no BootID.
func Identity(fs.FileInfo) string { return "" }

// Links is never called where there is no BootID.
func Links(fs.FileInfo) uint64 { return 1 }

// Network is never called where there is no BootID.
func Network(*os.File) string { return "" }

// Full is never called where there is no BootID.
func Full(string) bool { return false }

// Owner returns the effective user ID of this process in place of the file's owner.
func Owner(fs.FileInfo) int { return os.Geteuid() }

// Untouched is never called where there is no BootID.
func Untouched(*os.File) (yes, sure bool) { return false, false }
