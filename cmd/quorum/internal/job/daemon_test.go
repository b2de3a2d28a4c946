//go:build unix

package job

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// The system does not show the ignored signals of a child that has exited.
func TestNohupOnTheCommandDoesNotMakeItsWorkersDaemons(t *testing.T) {
	t.Parallel()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	nohup, err := exec.LookPath("nohup")
	if err != nil {
		t.Skip(err)
	}
	const script = `(sleep 1; : >"$DONE") >/dev/null 2>&1 & exit 1`
	for name, args := range map[string][]string{
		"fails immediately": {"relay", nohup, script},
		"behind a wrapper":  {"relay", "/usr/bin/env", nohup, "sleep 2; " + script},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			done := filepath.Join(t.TempDir(), "done")
			relay := testserver.Command(t, program, args...)
			relay.Env, relay.SysProcAttr = append(os.Environ(), "DONE="+done), &syscall.SysProcAttr{Setsid: true}
			_ = relay.Run() // it reports the failure of the script
			if _, err := os.Stat(done); err != nil {
				t.Errorf("the job ended before its worker: %v", err)
			}
		})
	}
}

func TestChildBelongsToTheJobEvenIfTheTableLacksIt(t *testing.T) {
	t.Parallel()
	child := testserver.Command(t, "sleep", "1000")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	pid := child.Process.Pid
	job := tree{root: os.Getpid(), command: new(atomic.Int64)}
	job.command.Store(int64(pid))
	isRunning := func(table []process) bool {
		found := job.within(table)
		return len(found) > 0 && found[0].pid == pid && found[0].state != 'Z'
	}
	foreign := []process{{pid: pid, parent: -1, state: 'Z'}} // from another PID namespace
	if !isRunning(nil) || !isRunning(foreign) {
		t.Error("the running child is not part of the job")
	}
	_ = child.Process.Kill()
	_ = child.Wait() // it reports the signal
	if isRunning(nil) {
		t.Error("the child counts as running after it was reaped")
	}
}
