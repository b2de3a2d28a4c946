package testserver

import (
	"fmt"
	"os"
	"testing"
)

// startDaemon starts an orphan in a new session and with an empty environment, and returns its
// process ID.
func startDaemon(t testing.TB) (pid int) {
	t.Helper()
	out, err := Command(t, "env", "-i", "setsid", "sh", "-c", "sleep 1000 >/dev/null 2>&1 & echo $!").Output()
	if err == nil {
		_, err = fmt.Sscan(string(out), &pid)
	}
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

func TestCommandKillsOnlyTheDescendantsOfItsTest(t *testing.T) {
	outer, inner := startDaemon(t), 0
	t.Run("inner", func(t *testing.T) {
		if inner = startDaemon(t); exited(inner) {
			t.Error("the daemon exited before its test ended")
		}
	})
	if !exited(inner) {
		t.Error("the daemon outlived its test")
	}
	if exited(outer) {
		t.Error("the daemon of another test was killed")
	}
}

func TestCommandKillsDescendantsBeforeLaterDirectoriesAreRemoved(t *testing.T) {
	var pid int
	var dir string
	watched := &cleanupWatcher{TB: t, after: func() {
		if _, err := os.Stat(dir); err != nil || !exited(pid) {
			t.Errorf("after the kill: directory error %v, daemon exited %v", err, exited(pid))
		}
	}}
	pid = startDaemon(watched)
	dir = t.TempDir()
}

// cleanupWatcher calls after following each cleanup function that is registered through it.
type cleanupWatcher struct {
	testing.TB
	after func()
}

func (w *cleanupWatcher) Cleanup(f func()) { w.TB.Cleanup(func() { f(); w.after() }) }
