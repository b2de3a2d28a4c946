package platform

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// This file interprets the results of system calls, and builds on every system so that its tests do.

// parseBootID converts a UUID in either case to 32 lowercase hexadecimal digits.
func parseBootID(uuid string) (string, error) {
	id := strings.ToLower(strings.ReplaceAll(strings.TrimSpace(uuid), "-", ""))
	if len(id) != 32 || strings.Trim(id, "0123456789abcdef") != "" {
		return "", fmt.Errorf("%q is not a UUID", uuid)
	}
	return id, nil
}

// mountLocal is MNT_LOCAL of <sys/mount.h> on macOS.
const mountLocal = 0x1000

// mountNetwork implements [Network] for the f_flags and f_fstypename of statfs(2) on macOS. A FUSE
// file system may be shared even if it is mounted as local.
func mountNetwork(flags uint32, typeName []int8) string {
	var name []byte
	for i := 0; i < len(typeName) && typeName[i] != 0; i++ {
		name = append(name, byte(typeName[i]))
	}
	if flags&mountLocal != 0 && !strings.Contains(string(name), "fuse") {
		return ""
	}
	return cmp.Or(string(name), "unknown file system")
}

// creationSlack allows a file system to read the clock once for each timestamp of a new directory. It
// is below the resolution of Linux timestamps, and too short to write a store's record and remove it.
const creationSlack = time.Millisecond

// untouchedSince implements [Untouched] for the timestamps of stat(2) on macOS, whose birth time is
// not positive if the file system has none.
func untouchedSince(birth, modified time.Time) (yes, sure bool) {
	if birth.Unix() <= 0 {
		return false, false
	}
	return modified.Sub(birth) <= creationSlack, true
}
