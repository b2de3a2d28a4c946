package platform

import (
	"os"
	"syscall"
	"time"
)

const bootIDSource = "the sysctl kern.bootsessionuuid"

// readBootID returns a UUID that the kernel generates once per boot.
func readBootID() (string, error) { return syscall.Sysctl("kern.bootsessionuuid") }

func networkName(st *syscall.Statfs_t) string { return mountNetwork(st.Flags, st.Fstypename[:]) }

// Untouched reports whether an empty directory has never contained a file. sure is false if the
// file system does not provide birth times.
func Untouched(dir *os.File) (yes, sure bool) {
	var st syscall.Stat_t
	if err := syscall.Fstat(int(dir.Fd()), &st); err != nil {
		return false, false
	}
	return untouchedSince(time.Unix(st.Birthtimespec.Unix()), time.Unix(st.Mtimespec.Unix()))
}
