package job

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Tests clear these variables to run the code of other systems.
var (
	// adoptsOrphans reports whether the parent calls adoptOrphans.
	adoptsOrphans = supportsSubreapers()
	// showsSignalsAfterExit reports whether readProcess returns the signals that a zombie has ignored.
	showsSignalsAfterExit = true
)

// supportsSubreapers sets the attribute to its current value. Some sandboxes and emulators reject that.
func supportsSubreapers() bool {
	var current int32
	_, _, _ = unix.Syscall(unix.SYS_PRCTL, unix.PR_GET_CHILD_SUBREAPER, uintptr(unsafe.Pointer(&current)), 0) // 0 after a failure
	return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, uintptr(current), 0, 0, 0) == nil
}

// adoptOrphans makes this process a subreaper, so that orphaned descendants stay in its tree.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// childAttributes makes the kernel kill a child when the thread that started it exits.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

// maxListings bounds the work of processTable on a machine where processes exit all the time.
// Tests lower it.
var maxListings = 100

// processTable reads all processes from /proc. A process that exits meanwhile may have forked a
// child that the listing lacks, so /proc is then listed again. complete is false if that happened
// every time.
func processTable() (all []process, complete bool) {
	seen := map[int]bool{}
	for range maxListings {
		entries, _ := os.ReadDir("/proc")
		complete = true
		for _, e := range entries {
			pid, err := strconv.Atoi(e.Name())
			if err != nil || seen[pid] {
				continue
			}
			seen[pid] = true
			p, exists := readProcess(pid)
			if exists {
				all = append(all, p)
			}
			complete = complete && exists && p.state != 'Z'
		}
		if complete {
			break
		}
	}
	return all, complete
}

// The indexes of the fields that follow the program name in /proc/PID/stat. See proc_pid_stat(5).
const (
	stateField, parentField, groupField = 0, 1, 2
	flagsField                          = 6
	threadsField                        = 17
	startedField                        = 19
	ignoredSignalsField                 = 30
)

// exitingFlag is PF_EXITING, which the kernel sets before it closes the files of a process.
const exitingFlag = 0x4

// stat holds the fields of /proc/PID/stat that follow the program name.
type stat [][]byte

func (s stat) number(field int) uint64 {
	n, _ := strconv.ParseUint(string(s[field]), 10, 64)
	return n
}

func readStat(pid int) (name string, fields stat, exists bool) {
	text, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	// The program name is parenthesized and may itself contain parentheses.
	first, last := bytes.IndexByte(text, '(')+1, bytes.LastIndexByte(text, ')')
	fields = bytes.Fields(text[last+1:])
	if len(fields) <= ignoredSignalsField {
		return "", nil, false
	}
	return string(text[first:last]), fields, true
}

func readProcess(pid int) (p process, exists bool) {
	name, fields, exists := readStat(pid)
	if !exists {
		return p, false
	}
	p = process{
		pid:     pid,
		parent:  int(fields.number(parentField)),
		group:   int(fields.number(groupField)),
		state:   fields[stateField][0],
		name:    name,
		started: fields.number(startedField),
		ignored: fields.number(ignoredSignalsField),
	}
	if p.state == 'Z' && fields.number(threadsField) > 1 {
		p.state = 'R' // only the main thread has exited
	}
	return p, true
}

// isOnlyChild reports whether this process is known to have no other child than pid. A child that
// exits during the listing can hide the next one, but is then listed itself.
func isOnlyChild(pid int) bool {
	children, complete := childrenOf("self")
	return complete && slices.Equal(children, []int{pid})
}

// runsThisProgram reports whether a process has the same executable as this one.
func runsThisProgram(pid int) bool {
	theirs, err := os.Stat("/proc/" + strconv.Itoa(pid) + "/exe")
	ours, _ := os.Stat("/proc/self/exe")
	return err == nil && os.SameFile(ours, theirs)
}

// mayWriteTo reports whether a process has one of the files as its standard output or error, or has
// closed its files by exiting. The descriptors of other users' processes are not visible.
func mayWriteTo(pid int, files []os.FileInfo) bool {
	for _, descriptor := range []string{"1", "2"} {
		info, err := os.Stat("/proc/" + strconv.Itoa(pid) + "/fd/" + descriptor)
		if err == nil && slices.ContainsFunc(files, func(file os.FileInfo) bool { return os.SameFile(file, info) }) {
			return true
		}
	}
	_, fields, exists := readStat(pid)
	if !exists {
		return unlistedProcess(pid, 0).state == 'Z' // otherwise it is hidden
	}
	return fields.number(flagsField)&exitingFlag != 0
}

// replaceFile duplicates the descriptor by onto old.
func replaceFile(by, old int) error { return unix.Dup3(by, old, 0) }
