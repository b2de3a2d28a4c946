package testserver

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Integration skips the test unless QUORUM_INTEGRATION=1 is set. A test calls it if it needs
// more than the Go toolchain and the source tree, such as git history or module downloads.
// Every function of this package that starts a server or locates a program calls it too.
func Integration(t testing.TB) {
	t.Helper()
	if getenv("QUORUM_INTEGRATION") != "1" {
		t.Skip("integration test: run `make test-integration`, or set QUORUM_INTEGRATION=1")
	}
}

// RequireRoot marks the test as an [Integration] test that switches users, and skips it
// unless it runs as root, as it does in CI.
func RequireRoot(t testing.TB) {
	t.Helper()
	Integration(t)
	if os.Geteuid() != 0 {
		t.Skip("this test must run as root")
	}
}

// initialEnv is captured at startup because some tests clear the QUORUM_ variables.
var initialEnv = os.Environ()

// getenv returns the value that an environment variable had at startup.
func getenv(name string) string {
	// go test keys cached results only on variables that are read while tests run.
	_ = os.Getenv(name)
	for _, entry := range slices.Backward(initialEnv) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}
