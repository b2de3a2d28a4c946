//go:build unix && !linux

package testserver

import (
	"os/exec"
	"syscall"
)

// dieWithParent puts the server in a separate process group. Only Linux can also kill it when the
// test process dies without cleanup.
func dieWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
}
