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
	command.Env = append(os.Environ(), "FAKE="+dir, `BASH_FUNC_make%%=() { exec sh "$FAKE/make" "$@"; }`)
	return command, dir
}

func TestCIContinuesAfterAFailedStepAndFails(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"check", "compare", "race"} {
		command, _ := fakeCI(t, `echo "output of $1"; [ "$1" != `+step+` ]`)
		out, err := command.CombinedOutput()
		namesOnlyThatStep := strings.Contains(string(out), " s: "+step+"\n")
		if err == nil || !namesOnlyThatStep || strings.Count(string(out), "output of") != 3 {
			t.Errorf("got %v, want the output of three steps and a failure of %s:\n%s", err, step, out)
		}
	}
}

// A shell's background commands ignore these signals, which the tests of the CLI send.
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
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			command, dir := fakeCI(t, `trap ': >$1.stopped; exit 1' TERM; sh -c ": >$1.started; exec sleep 60" & wait`)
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
			if err := command.Process.Signal(signal); err != nil {
				t.Fatal(err)
			}
			err := command.Wait()
			if command.ProcessState.Sys().(syscall.WaitStatus).Signal() != signal {
				t.Errorf("got %v, want termination by the signal", err)
			}
			if started, stopped := count("*.started"), count("*.stopped"); started != 2 || stopped != 2 {
				t.Errorf("%d steps started and %d were stopped, want 2 and 2", started, stopped)
			}
		})
	}
}
