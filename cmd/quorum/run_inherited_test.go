//go:build linux

package main

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// beginAfter starts a shell that runs prelude and then replaces itself with quorum.
func beginAfter(t *testing.T, set, prelude string, args ...string) *running {
	t.Helper()
	cmd := testserver.Command(t, "sh", append([]string{"-c", prelude + "\nexec \"$@\"", "sh", binary}, args...)...)
	return start(t, cmd, environment(set, args...))
}

// terminateTree stops a processTree with SIGTERM, and kills the one process that ignores that signal.
func terminateTree(t *testing.T, _ string, r *running, job []int) {
	r.signal(syscall.SIGTERM)
	r.awaitMessage("keeping the lock")
	r.signal(syscall.SIGTERM) // for a process that was forked as the first signal arrived
	eventually(t, time.Minute, "all processes but one to exit", func() bool {
		job = slices.DeleteFunc(slices.Clone(job), func(pid int) bool { return !alive(pid) })
		return len(job) == 1
	})
	if err := syscall.Kill(job[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
}

func TestRunStopsOnlyItsOwnCommand(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		stop func(t *testing.T, set string, r *running, job []int)
		code int
	}{
		"lost lock": {func(t *testing.T, set string, _ *running, _ []int) { run(t, set, "force", "--yes", "key").expect(0) }, exit.Lost},
		"dead holder": {func(t *testing.T, set string, _ *running, _ []int) {
			if err := holderOf(t, set, "key").Kill(); err != nil {
				t.Fatal(err)
			}
		}, exit.Lost},
		"SIGKILL": {func(_ *testing.T, _ string, r *running, _ []int) { r.signal(syscall.SIGKILL) }, 137},
		"SIGTERM": {terminateTree, 143},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			set, dir := stores(t), t.TempDir()
			inherited, own := filepath.Join(dir, "inherited"), filepath.Join(dir, "own")
			// The second helper leaves an orphan once the command is running.
			prelude := `sleep 1000 & echo $! >>` + inherited + `
				(until [ -s ` + own + ` ] || ! kill -0 $$; do sleep 0.05; done; echo $(sleep 1000 >/dev/null & echo $!) >>` + inherited + `) &`
			r := beginAfter(t, set, prelude, "run", "--ttl", "12s", "--grace", "200ms", "key", "--", "sh", "-c", processTree(own))
			command, helpers := pids(t, own, processTreeSize), pids(t, inherited, 2)
			c.stop(t, set, r, command)
			r.expect(c.code)
			eventually(t, time.Minute, "the command and its descendants to exit", func() bool { return !slices.ContainsFunc(command, alive) })
			if !alive(helpers[0]) || !alive(helpers[1]) {
				t.Errorf("inherited child alive: %v, its orphan alive: %v", alive(helpers[0]), alive(helpers[1]))
			}
		})
	}
}

func TestRunWithInheritedChildrenPassesOnStreamsAndExitStatus(t *testing.T) {
	dir := t.TempDir()
	helper := filepath.Join(dir, "helper")
	r := beginAfter(t, stores(t), "sleep 1000 & echo $! >"+helper+"; exec <"+helper, "run", "key", "--", "sh", "-c", "wc -l; echo diagnostic >&2; exit 3")
	if r.expect(3); strings.TrimSpace(r.stdout.String()) != "1" || r.stderr.String() != "diagnostic\n" {
		t.Errorf("stdout %q, stderr %q", r.stdout, r.stderr)
	}
}

func TestCtrlCAbortsCallingScriptWithProcessSubstitution(t *testing.T) {
	t.Parallel()
	s := startShell(t, stores(t))
	s.send(`bash -c '"$q" run key -- ` + interruptible(t) + ` 2> >(trap "" INT; cat); echo contin''ued'` + "\n")
	s.waitFor("started")
	s.clear()
	s.send("\x03")
	s.waitFor("$ ")
	s.send("echo code $?\n")
	s.waitFor("code 130")
}

func TestCommandInheritsOnlyTheUsersDescriptors(t *testing.T) {
	t.Parallel()
	const list = "ls /proc/$$/fd; echo end"
	r := beginAfter(t, stores(t), "exec 3</dev/null 4</dev/null; sh -c '"+list+"'", "run", "key", "--", "sh", "-c", list).expect(0)
	if lists := strings.Split(r.stdout.String(), "end\n"); len(lists) != 3 || lists[0] != lists[1] {
		t.Errorf("the descriptors without and with quorum are %q, want the same", lists)
	}
}
