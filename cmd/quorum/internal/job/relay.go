//go:build unix

package job

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
)

// HasChildren reports whether this process has a running child. A shell that replaces itself with
// this program leaves it such children as the reader in 2> >(logger), or the helper in
// "helper & exec quorum run". In that case, call [Relay] instead of [Parent.Run].
func HasChildren() bool {
	for {
		pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
		if pid <= 0 && !errors.Is(err, syscall.EINTR) {
			return err == nil
		}
	}
}

// Relay runs this program again with the same arguments, forwards signals to it, and returns its
// exit code. interrupted reports that SIGINT terminated it.
//
// A [Parent] treats all its descendants as the command's, because an orphan that it has adopted
// carries no reliable trace of its origin. The new process has no children yet, so it can never
// adopt a process that an inherited child started.
func Relay(signals <-chan os.Signal) (code int, interrupted bool, err error) {
	// The thread must outlive the new process; see commandAttributes.
	runtime.LockOSThread()
	program, err := os.Executable()
	parent := 0
	if err == nil {
		parent, err = syscall.ForkExec(program, os.Args, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: commandAttributes()})
	}
	if err != nil {
		return 0, false, fmt.Errorf("start the process that runs the command: %w", err)
	}
	exits := make(chan exit)
	go reapChildren(exits) // ends with the process
	for {
		select {
		case sig := <-signals:
			_ = syscall.Kill(parent, sig.(syscall.Signal))
		case e := <-exits:
			if e.pid == parent {
				return exitCode(e.status), e.status.Signaled() && e.status.Signal() == syscall.SIGINT, nil
			}
		}
	}
}
