//go:build linux || darwin

package platform

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/quorumlock/quorum"
)

// BootID returns 32 hexadecimal digits that identify the current boot. If they are unavailable,
// the error matches [quorum.ErrUnsupported].
func BootID() (string, error) {
	id, err := readBootID()
	if err == nil {
		id, err = parseBootID(id)
	}
	if err != nil {
		return "", fmt.Errorf("%w: local stores need the boot ID in %s to recognize leases from an earlier boot: %w",
			quorum.ErrUnsupported, bootIDSource, err)
	}
	return id, nil
}

// Identity returns "file:DEVICE:INODE", which is unique on a machine.
func Identity(fi fs.FileInfo) string {
	st := fi.Sys().(*syscall.Stat_t)
	return fmt.Sprintf("file:%x:%x", st.Dev, st.Ino)
}

// Links returns a file's number of hard links.
func Links(fi fs.FileInfo) uint64 { return uint64(fi.Sys().(*syscall.Stat_t).Nlink) }

// Owner returns the user ID of a file's owner.
func Owner(fi fs.FileInfo) int { return int(fi.Sys().(*syscall.Stat_t).Uid) }

// Network returns the name of a directory's file system if it is or might be shared with other
// machines, and "" otherwise.
func Network(dir *os.File) string {
	var st syscall.Statfs_t
	if err := syscall.Fstatfs(int(dir.Fd()), &st); err != nil {
		return "unknown file system (" + err.Error() + ")"
	}
	return networkName(&st)
}

// Full reports whether the file system that contains path has no space or no inodes left for this user.
func Full(path string) bool {
	var st syscall.Statfs_t
	if err := syscall.Statfs(path, &st); err != nil {
		return false
	}
	free := st.Bavail
	if os.Geteuid() == 0 {
		free = st.Bfree // includes the reserved blocks
	}
	// A total of 0 means that there is no fixed limit.
	noSpace := st.Blocks > 0 && free == 0
	noInodes := st.Files > 0 && st.Ffree == 0
	return noSpace || noInodes
}
