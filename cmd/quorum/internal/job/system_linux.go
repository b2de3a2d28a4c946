package job

import (
	"bytes"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// adoptsOrphans reports whether the parent calls adoptOrphans. Tests clear it to run the code of other
// systems.
var adoptsOrphans = true

// adoptOrphans makes this process a subreaper, so that orphaned descendants stay in its tree. It
// returns attributes with which the kernel kills a child when the thread that started it exits.
func adoptOrphans() *syscall.SysProcAttr {
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// processTable reads all processes from /proc.
func processTable() []process {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var all []process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat")
		if err != nil {
			continue // the process has exited
		}
		// The program name is parenthesized and may itself contain parentheses.
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		if len(fields) < 18 {
			continue
		}
		parent, _ := strconv.Atoi(string(fields[1]))
		group, _ := strconv.Atoi(string(fields[2]))
		state := fields[0][0]
		if threads, _ := strconv.Atoi(string(fields[17])); state == 'Z' && threads > 1 {
			state = 'R' // only the main thread has exited
		}
		all = append(all, process{pid: pid, parent: parent, group: group, state: state})
	}
	return all
}

// replaceFile duplicates the descriptor by onto old.
func replaceFile(by, old int) error { return unix.Dup3(by, old, 0) }
