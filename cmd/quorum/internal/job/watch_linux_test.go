package job

import (
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

func TestExitIsDetectedDespiteZombiesAndReusedIDs(t *testing.T) {
	child := exec.CommandContext(t.Context(), "sleep", "1000")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	visible, hidden := Identify(child.Process.Pid), Process{PID: child.Process.Pid}
	expect := func(state string, want bool) {
		if visible.Exited() != want || hidden.Exited() != want {
			t.Errorf("%s: Exited is %v, and %v without a start time; want %v", state, visible.Exited(), hidden.Exited(), want)
		}
	}
	expect("running", false)
	if earlier := (Process{PID: visible.PID, Started: visible.Started - 1}); !earlier.Exited() {
		t.Error("a process with a reused ID counts as the earlier one")
	}
	_ = child.Process.Kill()
	if err := unix.Waitid(unix.P_PID, visible.PID, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	if !visible.Exited() {
		t.Error("a zombie counts as running")
	}
	_ = child.Wait()
	expect("reaped", true)
}
