//go:build unix

package job

import (
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// DropInheritedFiles redirects the standard streams and all other inherited file descriptors to the
// null device, so that nobody waits for this process to close a pipe.
func DropInheritedFiles() error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	entries, _ := os.ReadDir("/dev/fd") // without it, only the standard streams are known
	for _, entry := range entries {
		fd, _ := strconv.Atoi(entry.Name())
		flags, closed := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		inherited := closed == nil && flags&unix.FD_CLOEXEC == 0 // Go sets the flag on all that it opens
		if inherited && fd > 2 {
			err = errors.Join(err, replaceFile(int(null.Fd()), fd))
		}
	}
	for _, fd := range []int{0, 2, 1} { // the parent takes the end of standard output for the end of this call
		err = errors.Join(err, replaceFile(int(null.Fd()), fd))
	}
	return err
}
