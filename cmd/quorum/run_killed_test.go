//go:build linux

package main

import (
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

// A nested quorum run replaces the variables that describe the lock, and its holder may be killed
// before it has stopped its own command's descendants.
func TestKilledRunKillsDescendantsOfNestedRun(t *testing.T) {
	t.Parallel()
	set, file := stores(t), filepath.Join(t.TempDir(), "pids")
	r := begin(t, set, "run", "outer", "--", binary, "run", "inner", "--", "sh", "-c", processTree(file))
	command := pids(t, file, processTreeSize)
	killHolderAtCleanup(t, set, "inner")
	if err := holderOf(t, set, "inner").Signal(syscall.SIGSTOP); err != nil { // makes it lose the race
		t.Fatal(err)
	}
	r.signal(syscall.SIGKILL)
	eventually(t, time.Minute, "the descendants of the nested command to exit", func() bool { return !slices.ContainsFunc(command, alive) })
}
