package testserver

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"
	"unsafe"
)

// rlimitLocks is RLIMIT_LOCKS, which Linux has not enforced since version 2.4.25. Its value marks
// the processes of a test. Every descendant inherits it, whereas a process can leave its parent,
// process group and session, and clear its environment.
const rlimitLocks = 10

// killAtCleanup returns a command line that runs argv with the test's mark. The processes with that
// mark are killed when the test ends.
func killAtCleanup(t testing.TB, argv []string) []string {
	hash := fnv.New64a()
	fmt.Fprint(hash, os.Getpid(), " ", t.Name())
	mark := hash.Sum64() >> 1 // never RLIM_INFINITY
	t.Cleanup(func() {
		if err := killMarked(mark); err != nil {
			t.Error(err)
		}
	})
	return append([]string{"prlimit", fmt.Sprintf("--locks=%d:", mark), "--"}, argv...)
}

// killMarked kills the processes that have the mark, and waits until they have exited. A process that
// exits after /proc was listed may have forked first, so that also requires another listing.
func killMarked(mark uint64) error {
	settled := map[int]bool{} // processes that have exited or lack the mark
	for end := time.Now().Add(startLimit); ; <-time.After(time.Millisecond) {
		entries, err := os.ReadDir("/proc")
		if err != nil {
			return fmt.Errorf("list the processes of the test: %w", err)
		}
		var unsettled []int
		for _, e := range entries {
			pid, err := strconv.Atoi(e.Name())
			if err != nil || settled[pid] {
				continue
			}
			limit, errno := locksLimit(pid)
			if limit != mark && errno != syscall.ESRCH {
				settled[pid] = true
				continue
			}
			unsettled = append(unsettled, pid)
			settled[pid] = errno != 0 || exited(pid)
			if !settled[pid] {
				_ = syscall.Kill(pid, syscall.SIGKILL) // fails only if it has just exited
			}
		}
		if len(unsettled) == 0 {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("processes %v did not exit within %v of SIGKILL", unsettled, startLimit)
		}
	}
}

// locksLimit returns the soft RLIMIT_LOCKS of a process.
func locksLimit(pid int) (uint64, syscall.Errno) {
	var limit syscall.Rlimit
	_, _, errno := syscall.RawSyscall6(syscall.SYS_PRLIMIT64, uintptr(pid), rlimitLocks, 0, uintptr(unsafe.Pointer(&limit)), 0, 0)
	return limit.Cur, errno
}

// exited reports whether all threads of a process have exited. Linux shows a process as a zombie as
// soon as its main thread has.
func exited(pid int) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return err != nil || (bytes.Contains(status, []byte("\nState:\tZ")) && bytes.Contains(status, []byte("\nThreads:\t1\n")))
}
