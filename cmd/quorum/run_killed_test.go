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
	if err := holderOf(t, set, "inner").Signal(syscall.SIGSTOP); err != nil { // makes it lose the race
		t.Fatal(err)
	}
	r.signal(syscall.SIGKILL)
	eventually(t, time.Minute, "the descendants of the nested command to exit", func() bool { return !slices.ContainsFunc(command, alive) })
}

// env -i clears the environment, and setting the process title overwrites it.
func TestKilledRunKillsDescendantsWithoutItsEnvironment(t *testing.T) {
	t.Parallel()
	for name, sign := range map[string]int{"process": 1, "process group": -1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			set, file := stores(t), filepath.Join(t.TempDir(), "pids")
			script := "echo $PPID >>" + file + "; sleep 1000 & echo $! >>" + file + "; (setsid sh -c 'echo $$ >>" + file + "; exec sleep 1000' &); wait"
			r := begin(t, set, "run", "--ttl", shortTTL.String(), "key", "--", "env", "-i", "/bin/sh", "-c", script)
			all := pids(t, file, 3)
			parent, descendants := all[0], all[1:]
			eventually(t, time.Minute, "the command's parent to leave the process group", func() bool {
				group, _ := syscall.Getpgid(parent)
				return group != r.Process.Pid
			})
			if err := syscall.Kill(sign*r.Process.Pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			run(t, set, "run", "key", "--", "true").expect(0)
			if slices.ContainsFunc(descendants, alive) {
				t.Error("a descendant is still running after another client has acquired the lock")
			}
		})
	}
}

func TestKillingTheCommandsParentKillsItsDescendants(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	parent, file := filepath.Join(dir, "parent"), filepath.Join(dir, "pids")
	r := begin(t, stores(t), "run", "key", "--", "sh", "-c", "echo $PPID >"+parent+"; "+processTree(file))
	command := pids(t, file, processTreeSize)
	if err := syscall.Kill(pids(t, parent, 1)[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	r.expect(137)
	eventually(t, time.Minute, "the command and its descendants to exit", func() bool { return !slices.ContainsFunc(command, alive) })
}

// If a process group is killed, the command's exit can be noticed before that of quorum run.
func TestKillingTheCommandKillsItsDescendantsBeforeTheRelease(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pids")
	r := begin(t, stores(t), "run", "key", "--", "sh", "-c", "sleep 1000 >/dev/null 2>&1 & echo $! >"+file+"; kill -9 $$")
	descendant := pids(t, file, 1)[0]
	if r.expect(137); alive(descendant) {
		t.Error("a descendant is still running after the lock was released")
	}
}
