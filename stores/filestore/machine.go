package filestore

import (
	"io/fs"
	"os"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// machine abstracts the operating system, so that tests can simulate reboots, clock changes and
// other users. The real implementation is in machine_unix.go.
type machine struct {
	boot  string      // differs for each boot
	clock clock.Clock // shared by all processes; includes suspend time
	wall  func() time.Time

	user   int   // effective user
	groups []int // effective and supplementary

	owner     func(fs.FileInfo) (uid, gid int)
	identity  func(fs.FileInfo) string        // device and inode
	tryLock   func(*os.File, lockKind) error  // returns errLocked if another file has it
	network   func(*os.File) string           // name of a network file system, or ""
	untouched func(*os.File) (yes, sure bool) // whether the directory has never contained a file
	full      func(path string) bool          // whether the file system has no space left
	sync      func(*os.File) error
}

type lockKind int

const (
	exclusive lockKind = iota
	shared
	unlocked
)
