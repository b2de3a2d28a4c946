package platform

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/quorumlock/quorum"
)

const bootIDFile = "/proc/sys/kernel/random/boot_id"

// BootID returns 32 hexadecimal digits that identify the current boot. If they are unavailable,
// the error matches [quorum.ErrUnsupported].
func BootID() (string, error) {
	boot, err := os.ReadFile(bootIDFile)
	id := strings.ReplaceAll(strings.TrimSpace(string(boot)), "-", "")
	if err != nil || strings.Trim(id, "0123456789abcdef") != "" || len(id) != 32 {
		return "", fmt.Errorf("%w: local stores need the boot ID in %s to recognize leases "+
			"from an earlier boot (mount /proc): %w", quorum.ErrUnsupported, bootIDFile, err)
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

// networks maps statfs(2) f_type values to file systems that machines may share.
var networks = map[uint32]string{
	0x00006969: "NFS",
	0xff534d42: "CIFS",
	0xfe534d42: "SMB2",
	0x0000517b: "SMB",
	0x65735546: "FUSE",
	0x01021997: "9P",
	0x0bd00bd0: "Lustre",
	0x00c36400: "Ceph",
	0x5346414f: "AFS",
	0x6b414653: "AFS",
	0x73757245: "Coda",
	0x01161970: "GFS2",
	0x7461636f: "OCFS2",
	0x47504653: "GPFS",
	0x19830326: "BeeGFS",
	0x786f4256: "VirtualBox shared folder",
}

// Owner returns the user ID of a file's owner.
func Owner(fi fs.FileInfo) int { return int(fi.Sys().(*syscall.Stat_t).Uid) }

// Network returns the name of a directory's file system if it is or might be shared with other
// machines, and "" otherwise.
func Network(dir *os.File) string {
	var st syscall.Statfs_t
	if err := syscall.Fstatfs(int(dir.Fd()), &st); err != nil {
		return "unknown file system (" + err.Error() + ")"
	}
	return networks[uint32(st.Type)]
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
	return st.Blocks > 0 && free == 0 || st.Files > 0 && st.Ffree == 0 // a total of 0 means that there is no fixed limit
}

// statx is the number of the system call statx(2), which package syscall lacks.
var statx = map[string]uintptr{
	"386": 383, "amd64": 332, "arm": 397, "arm64": 291, "loong64": 291, "riscv64": 291,
	"ppc64": 383, "ppc64le": 383, "s390x": 379, "mips": 4366, "mipsle": 4366, "mips64": 5326, "mips64le": 5326,
}[runtime.GOARCH]

// Untouched reports whether an empty directory has never contained a file. sure is false if the
// file system does not provide birth times. The birth and modification times are equal for a new
// directory. The birth time is later if it was unpacked from an image, and the modification time
// is later if it was emptied.
func Untouched(dir *os.File) (yes, sure bool) {
	const (
		emptyPath = 0x1000
		fields    = 0x40 | 0x800 // STATX_MTIME | STATX_BTIME
		birth     = 80           // offsets in struct statx
		modified  = 112
	)
	if statx == 0 {
		return false, false
	}
	var (
		buf  [256]byte
		path [1]byte
	)
	_, _, errno := syscall.Syscall6(statx, dir.Fd(), uintptr(unsafe.Pointer(&path[0])), emptyPath, fields,
		uintptr(unsafe.Pointer(&buf[0])), 0)
	if errno != 0 || binary.NativeEndian.Uint32(buf[:])&fields != fields {
		return false, false
	}
	at := func(offset int) time.Time {
		return time.Unix(int64(binary.NativeEndian.Uint64(buf[offset:])), int64(binary.NativeEndian.Uint32(buf[offset+8:])))
	}
	return !at(modified).After(at(birth)), true
}
