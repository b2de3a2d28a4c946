//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

const withoutSubreapers = "without-subreapers"

// With the argument withoutSubreapers, the test binary executes the remaining arguments as a sandbox
// does that does not implement PR_SET_CHILD_SUBREAPER.
func init() {
	if len(os.Args) < 3 || os.Args[1] != withoutSubreapers {
		return
	}
	runtime.LockOSThread()
	const load, ifEqual, result = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
	firstArgument := uint32(16) // the offset of its lower half in seccomp_data
	if cpu.IsBigEndian {
		firstArgument += 4
	}
	filter := []unix.SockFilter{
		{Code: load}, {Code: ifEqual, K: unix.SYS_PRCTL, Jf: 3},
		{Code: load, K: firstArgument}, {Code: ifEqual, K: unix.PR_SET_CHILD_SUBREAPER, Jf: 1},
		{Code: result, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EINVAL)}, {Code: result, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_ = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) // without it, the next call fails
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); errno == 0 {
		_ = syscall.Exec(os.Args[2], os.Args[2:], os.Environ())
	}
	os.Exit(1)
}

func TestOrphanKeepsTheLockWithoutASubreaper(t *testing.T) {
	t.Parallel()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := exec.Command(program, withoutSubreapers, "/bin/sh", "-c", ":").Run(); err != nil {
		t.Skipf("seccomp filters are unavailable: %v", err)
	}
	set, file := stores(t), filepath.Join(t.TempDir(), "pid")
	cmd := testserver.Command(t, program, withoutSubreapers, binary, "run", "key", "--", "sh", "-c", "sleep 1000 & echo $! >"+file+"; exit 3")
	r := start(t, cmd, environment(set))
	orphan := pids(t, file, 1)[0]
	eventually(t, time.Minute, "quorum to notice the exit", func() bool { return ended(r) || strings.Contains(r.stderr.String(), "keeping the lock") })
	run(t, set, "status", "key").expect(exit.Held)
	if err := syscall.Kill(orphan, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	r.expect(3)
}

// An unprivileged user cannot see a process whose program is not readable.
func TestProcessesThatHidepidConcealsAreStopped(t *testing.T) {
	t.Parallel()
	needRoot(t)
	hiding := []string{"--mount", "sh", "-c", `mount -t proc -o hidepid=2 proc /proc && exec ` + asNobody + ` "$@"`, "sh"}
	if err := exec.Command("unshare", append(hiding, "true")...).Run(); err != nil {
		t.Skipf("cannot mount /proc: %v", err)
	}
	dir, err := os.MkdirTemp(filepath.Dir(binary), "hidden")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("sh", "-c", `chmod 777 "$0" && install -m 711 /bin/sh "$0/sh"`, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	_, set := newRedisSet(t, 1, shortLeases[:2]...)
	for key, c := range map[string]struct {
		wrapper []string
		code    int
	}{
		"signaled-worker": {[]string{"sh", "-c", `"$@"; true`, "sh"}, exit.Signal + int(syscall.SIGTERM)},
		"lost-worker":     {[]string{"sh", "-c", `"$@"; true`, "sh"}, exit.Lost},
		"lost-command":    {nil, exit.Lost},
	} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(dir, key)
			worker := []string{filepath.Join(dir, "sh"), "-c", fmt.Sprintf("echo $$ >%s; while :; do sleep 1; done", file)}
			args := slices.Concat(hiding, []string{binary, "run"}, shortLeases, []string{key, "--"}, c.wrapper, worker)
			r := start(t, testserver.Command(t, "unshare", args...), environment(set))
			pid := pids(t, file, 1)[0]
			if c.code == exit.Lost {
				run(t, set, append([]string{"force", "--yes", key}, shortLeases[:2]...)...).expect(0)
			} else {
				r.signal(syscall.SIGTERM)
			}
			if r.expect(c.code); alive(pid) {
				_ = syscall.Kill(pid, syscall.SIGKILL)
				t.Error("the hidden process has outlived the lock")
			}
		})
	}
}
