//go:build unix

package run

import (
	"context"
	"os"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/job"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

const processCheckInterval = 200 * time.Millisecond

// findScript returns the process that --pid names.
func findScript(pid int32) (*job.Process, error) {
	if pid <= 0 {
		return nil, exit.Usagef("--pid %d: must be a process ID, such as $$ in a shell script", pid)
	}
	if int(pid) == os.Getppid() {
		return nil, exit.Usagef("--pid %d is quorum acquire itself, so the lock would not be renewed; pass the ID of the shell that runs the later steps", pid)
	}
	script := job.Identify(int(pid))
	if script.Exited() {
		return nil, exit.Usagef("--pid %d: no such process is running on this machine or in this container; in a shell script, pass $$", pid)
	}
	return &script, nil
}

// checkScript ends the wait or the hold if the process of --pid has exited.
func (n *renewer) checkScript() {
	if n.script != nil && n.script.Exited() {
		n.end(stoppedError(n.key, "process %d, which --pid names, has exited", n.script.PID))
	}
}

// watchScript calls checkScript until ctx is canceled.
func (n *renewer) watchScript(ctx context.Context) {
	for n.script != nil && delay.Sleep(ctx, processCheckInterval) {
		n.checkScript()
	}
}
