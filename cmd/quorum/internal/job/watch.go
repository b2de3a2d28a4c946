//go:build unix

package job

import (
	"os"
	"strconv"
)

// Identify returns the process that has the given ID now. It need not be a child or belong to this user.
func Identify(pid int) Process {
	if procIsForeign() {
		return Process{PID: pid}
	}
	p, _ := readProcess(pid)
	return Process{PID: pid, Name: p.name, Started: p.started}
}

// procIsForeign reports whether /proc belongs to another PID namespace, whose IDs name other processes.
func procIsForeign() bool {
	self, err := os.Readlink("/proc/self")
	return err == nil && self != strconv.Itoa(os.Getpid())
}

// Exited reports whether a result of [Identify] is known to have exited. On Linux and macOS, that
// includes a zombie, and a process whose ID now belongs to another visible one.
func (p Process) Exited() bool {
	current, _ := readProcess(p.PID)
	if p.Started == 0 || current.started == 0 { // it is gone, or the system does not show it
		return unlistedProcess(p.PID, 0).state == 'Z'
	}
	return current.state == 'Z' || current.started != p.Started
}
