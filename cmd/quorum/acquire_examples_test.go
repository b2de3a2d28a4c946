//go:build linux

package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// forEachExample runs a test for the script of the guide and that of quorum acquire --help, in two
// shells. Its argument begin starts the script with further steps.
func forEachExample(t *testing.T, test func(t *testing.T, set string, begin func(steps string) *running)) {
	t.Parallel()
	between := func(text, first, last string) string {
		_, rest, _ := strings.Cut(text, first)
		script, _, found := strings.Cut(rest, last)
		if !found {
			t.Fatalf("found no example in:\n%s", text)
		}
		return script
	}
	for name, script := range map[string]string{
		"guide": between(outputFile("../../docs/guide/pipelines.md").String(), "```sh\n", "```"),
		"help":  between(run(t, "", "acquire", "--help").stdout.String(), "Examples:\n", "\nFlags:"),
	} {
		for _, shell := range []string{"sh", "bash"} {
			t.Run(name+"/"+shell, func(t *testing.T) {
				t.Parallel()
				set := stores(t)
				env := append(environment(set), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"), "QUORUM_TTL=1m")
				test(t, set, func(steps string) *running { return start(t, testserver.Command(t, shell, "-c", script+steps), env) })
			})
		}
	}
}

func TestExampleScriptsReportHowTheyEnded(t *testing.T) {
	forEachExample(t, func(t *testing.T, set string, begin func(string) *running) {
		for steps, code := range map[string]int{"true": 0, "(exit 3); true": 3, "kill $$; true": 1, "quorum force --yes deploy": exit.Lost} {
			begin(steps).expect(code)
			run(t, set, "status", "deploy").expect(0)
		}
	})
}

// TestLockExpiresWithoutItsRenewer covers the expiry that follows.
func TestKilledExampleScriptsStopRenewing(t *testing.T) {
	forEachExample(t, func(t *testing.T, set string, begin func(string) *running) {
		file := filepath.Join(t.TempDir(), "handle")
		begin(`echo "$lock" >` + shell.Quote(file) + `; kill -KILL $$`).expect(exit.Signal + int(syscall.SIGKILL))
		handle := outputFile(file).String()
		awaitExit(t, holderOf(t, set, "deploy"))
		run(t, set, "status", "deploy").expect(exit.Held) // a step may still be running
		runUnconfigured(t, "held", handle).expect(exit.Lost).mentions("--pid")
		run(t, set, "release", handle).expect(0)
	})
}
