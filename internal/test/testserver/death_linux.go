package testserver

import (
	"os/exec"
	"syscall"
)

// dieWithParent makes the kernel kill the server when the test process exits, even if a panic, a
// timeout or SIGKILL prevents cleanup. The server gets a separate process group so that Ctrl-C
// reaches only the test.
func dieWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
