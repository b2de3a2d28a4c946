//go:build linux || darwin

package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/storekit/platform"
)

func thisMachine() (*machine, error) {
	boot, err := platform.BootID()
	if err != nil {
		return nil, err
	}
	groups, err := os.Getgroups()
	if err != nil {
		return nil, fmt.Errorf("read the groups of this process: %w", err)
	}
	return &machine{
		boot: boot, clock: clock.Machine(), wall: time.Now,
		user: os.Geteuid(), groups: append(groups, os.Getegid()),
		owner: owner, identity: platform.Identity, tryLock: tryLock, network: platform.Network, untouched: platform.Untouched,
		full: platform.Full,
		sync: (*os.File).Sync,
	}, nil
}

func owner(fi fs.FileInfo) (uid, gid int) {
	st := fi.Sys().(*syscall.Stat_t)
	return int(st.Uid), int(st.Gid)
}

var lockFlags = map[lockKind]int{
	exclusive: syscall.LOCK_EX | syscall.LOCK_NB,
	shared:    syscall.LOCK_SH | syscall.LOCK_NB,
	unlocked:  syscall.LOCK_UN,
}

// tryLock uses flock(2) rather than fcntl(2), because its locks belong to the open file: two
// stores in one process exclude each other, and closing another descriptor releases nothing.
func tryLock(f *os.File, kind lockKind) error {
	for {
		err := syscall.Flock(int(f.Fd()), lockFlags[kind])
		switch {
		case errors.Is(err, syscall.EWOULDBLOCK):
			return errLocked
		case !errors.Is(err, syscall.EINTR):
			return err
		}
	}
}
