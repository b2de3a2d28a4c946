//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

const exitMainThread = "exit-main-thread"

// With the argument exitMainThread, the test binary acts like a C program whose main function ends
// with pthread_exit. Initialization runs on the main thread.
func init() {
	if len(os.Args) == 2 && os.Args[1] == exitMainThread {
		runtime.LockOSThread()
		_, _, _ = syscall.Syscall(syscall.SYS_EXIT, 0, 0, 0)
	}
}

// beginWatched starts a script under quorum run. jobExited reports whether every process of the job
// has exited, which closes the descriptor that they inherit.
func beginWatched(t *testing.T, set, script string, flags ...string) (r *running, jobExited func() bool) {
	t.Helper()
	var pipe [2]int
	if err := syscall.Pipe2(pipe[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(pipe[0]) })
	inherited := os.NewFile(uintptr(pipe[1]), "inherited")
	defer inherited.Close()
	args := append(append([]string{"run"}, flags...), "key", "--", "sh", "-c", script)
	cmd := testserver.Command(t, binary, args...)
	cmd.ExtraFiles = []*os.File{inherited}
	r = start(t, cmd, environment(set, args...))
	eventually(t, time.Minute, "the command to start", func() bool { return strings.Contains(r.stdout.String(), "started") })
	return r, func() bool {
		_, err := syscall.Read(pipe[0], make([]byte, 1))
		return !errors.Is(err, syscall.EAGAIN)
	}
}

// Linux shows such a process as a zombie although its other threads are running.
func TestLossKillsAProcessWhoseMainThreadHasExited(t *testing.T) {
	t.Parallel()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	set, file := stores(t), filepath.Join(t.TempDir(), "pid")
	script := fmt.Sprintf("%s %s & echo $! >%s; echo started; wait", shell.Quote(program), exitMainThread, file)
	r, jobExited := beginWatched(t, set, script, shortLeases...)
	pid := pids(t, file, 1)[0]
	eventually(t, time.Minute, "the main thread to exit", func() bool { return !alive(pid) })
	if jobExited() {
		t.Fatal("the job has exited")
	}
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil { // so that only SIGKILL ends it
		t.Fatal(err)
	}
	run(t, set, append([]string{"force", "--yes", "key"}, shortLeases[:2]...)...).expect(0)
	if r.expect(exit.Lost); !jobExited() {
		t.Error("a process of the job has outlived the lock")
	}
}

// A process that forks and exits while the process table is read is in the table as a zombie, if at
// all, and its child is missing.
func TestLossWaitsForAProcessThatForksAndExits(t *testing.T) {
	t.Parallel()
	set, hop := stores(t), filepath.Join(t.TempDir(), "hop")
	if err := os.WriteFile(hop, []byte(`[ $1 = 0 ] && exec sleep 1000; sh $0 $(($1 - 1)) &`), 0o644); err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf(`trap '' TERM; sh -c 'while [ ! -e %[1]s.go ]; do sleep 0.01; done; sh %[1]s %[2]d' &
		trap ': >%[1]s.go; exit' TERM; echo started; wait`, hop, soak.Pick(200, 1500))
	r, jobExited := beginWatched(t, set, script, append([]string{"--margin", "5s", "--grace", "4s"}, shortLeases...)...)
	run(t, set, append([]string{"force", "--yes", "key"}, shortLeases[:2]...)...).expect(0)
	if r.expect(exit.Lost); !jobExited() {
		t.Error("a process of the job has outlived the lock")
	}
}
