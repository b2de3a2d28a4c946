package platform

import (
	"encoding/binary"
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"
)

const (
	bootIDFile   = "/proc/sys/kernel/random/boot_id"
	bootIDSource = bootIDFile + " (mount /proc)"
)

func readBootID() (string, error) {
	uuid, err := os.ReadFile(bootIDFile)
	return string(uuid), err
}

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

func networkName(st *syscall.Statfs_t) string { return networks[uint32(st.Type)] }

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
