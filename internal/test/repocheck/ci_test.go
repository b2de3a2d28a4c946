//go:build linux

package repocheck

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fakeCI returns a command that runs a static step and two test steps of .ci/run. A shell script replaces
// make, and runs in dir.
func fakeCI(t *testing.T, script string) (command *exec.Cmd, dir string) {
	t.Helper()
	dir = t.TempDir()
	write(t, filepath.Join(dir, "make"), `cd "${0%/*}"; `+script)
	command = exec.CommandContext(t.Context(), "env", "--default-signal", ".ci/run", "check", "compare", "race")
	// A shell function avoids executing a new file, which fails if a concurrent fork holds it open.
	command.Env = append(os.Environ(), "FAKE="+dir, "TMPDIR="+dir, `BASH_FUNC_make%%=() { exec sh "$FAKE/make" "$@"; }`)
	return command, dir
}

func TestCIContinuesAfterAFailedStepAndFails(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"check", "compare", "race"} {
		command, _ := fakeCI(t, `[ "$1" != check ] || sleep 0.5; echo "output of $1" >&2; [ "$1" != `+step+` ]`)
		out, err := command.Output()
		namesOnlyThatStep := strings.Contains(string(out), " s: "+step+"\n")
		if err == nil || !namesOnlyThatStep || strings.Count(string(out), "output of") != 3 {
			t.Errorf("got %v, want the output of three steps and a failure of %s:\n%s", err, step, out)
		}
	}
}

// A shell's background commands ignore SIGINT and SIGQUIT, which the tests of the CLI send.
func TestCIStepsDoNotIgnoreInterrupts(t *testing.T) {
	t.Parallel()
	command, _ := fakeCI(t, `trap 'n=$((n + 1))' INT QUIT; kill -INT $$; kill -QUIT $$; [ "$n" = 2 ]`)
	command.Env = append(command.Env, "n=0")
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("got %v, want success:\n%s", err, out)
	}
}

func TestSignalToCIStopsItsSteps(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		signal  syscall.Signal
		toGroup bool
	}{
		"Ctrl-C":          {syscall.SIGINT, true},
		"closed terminal": {syscall.SIGHUP, true},
		"kill":            {syscall.SIGTERM, false},
		"kill the group":  {syscall.SIGTERM, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The cleanup prints, which raises SIGPIPE if nothing reads the step's output any longer.
			command, dir := fakeCI(t, `trap 'trap "" TERM; sleep 0.3; echo stopping; : >$1.stopped; exit 1' TERM
				sh -c "sleep 0.2; : >$1.started; exec sleep 60" & wait`)
			command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			count := func(pattern string) int {
				files, _ := filepath.Glob(filepath.Join(dir, pattern))
				return len(files)
			}
			if err := command.Start(); err != nil {
				t.Fatal(err)
			}
			for limit := time.Now().Add(time.Minute); count("*.started") < 2 && time.Now().Before(limit); {
				time.Sleep(10 * time.Millisecond)
			}
			target := command.Process.Pid
			if c.toGroup {
				target = -target
			}
			if err := syscall.Kill(target, c.signal); err != nil {
				t.Fatal(err)
			}
			err := command.Wait()
			if command.ProcessState.Sys().(syscall.WaitStatus).Signal() != c.signal {
				t.Errorf("got %v, want termination by the signal", err)
			}
			if started, stopped := count("*.started"), count("*.stopped"); started != 2 || stopped != 2 {
				t.Errorf("%d steps started and %d were stopped, want 2 and 2", started, stopped)
			}
			if count("tmp.*") > 0 {
				t.Error("the temporary directory remains")
			}
		})
	}
}
