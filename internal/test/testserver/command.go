package testserver

import (
	"context"
	"os/exec"
	"testing"
	"time"
)

// commandLimit bounds the run time of a [Command] that hangs.
const commandLimit = 10 * time.Minute

// Command is like [exec.Command], but kills the process when the test ends. On Linux it also kills
// all of its descendants, even orphans in other sessions, and waits until they have exited. That
// happens before any directory from t.TempDir is removed, and before the servers that the test has
// started so far are stopped.
//
// The command's Path and Args may name a wrapper, which executes the program in the same process.
// Unlike the servers, Command is also available to unit tests.
func Command(t testing.TB, name string, args ...string) *exec.Cmd {
	t.Helper()
	t.TempDir() // the first call registers the removal of all directories, which must run after the kill
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	t.Cleanup(cancel)
	argv := killAtCleanup(t, append([]string{name}, args...))
	return exec.CommandContext(ctx, argv[0], argv[1:]...)
}
