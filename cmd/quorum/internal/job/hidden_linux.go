package job

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// With the mount option hidepid, /proc conceals every process that the user may not trace. That includes
// the user's own, if the program is setuid, has a file capability or is not readable.

var hidesProcesses = sync.OnceValue(func() bool {
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	return bytes.Contains(mounts, []byte("hidepid="))
})

// hiddenChildren returns the children of parent that the process table lacks. The hidden children of a
// hidden process appear only once they have been adopted. That happens when it exits, so the list is read
// again until it has nothing new.
func hiddenChildren(parent int, table []process) (hidden []process) {
	if !hidesProcesses() {
		return nil
	}
	var seen []int
	for range maxListings {
		children, _ := childrenOf(strconv.Itoa(parent))
		before := len(seen)
		for _, pid := range children {
			if slices.Contains(seen, pid) {
				continue
			}
			seen = append(seen, pid)
			if !listsChild(table, parent, pid) {
				hidden = append(hidden, unlistedProcess(pid, parent))
			}
		}
		if len(seen) == before {
			return hidden
		}
	}
	for i := range hidden { // any of them may have left a child that was not seen
		hidden[i].state = 'R'
	}
	return hidden
}

// childrenOf returns the children of the process that has the given name in /proc. complete is false if
// a thread's list could not be read; not every kernel has them.
func childrenOf(name string) (children []int, complete bool) {
	threads, err := os.ReadDir("/proc/" + name + "/task")
	complete = err == nil
	for _, thread := range threads {
		text, err := os.ReadFile("/proc/" + name + "/task/" + thread.Name() + "/children")
		complete = complete && err == nil
		for field := range strings.FieldsSeq(string(text)) {
			if pid, err := strconv.Atoi(field); err == nil && pid > 0 {
				children = append(children, pid)
			}
		}
	}
	return children, complete
}

// isZombie reports whether a process is known to have exited. It needs no access to /proc.
func isZombie(pid int) bool {
	descriptor, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return false
	}
	defer unix.Close(descriptor)
	ready, err := unix.Poll([]unix.PollFd{{Fd: int32(descriptor), Events: unix.POLLIN}}, 0)
	return err == nil && ready > 0
}
