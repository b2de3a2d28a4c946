// Package isolated keeps tests independent of how quorum is configured on the machine.
package isolated

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// Run runs the tests without QUORUM_ variables, and with a temporary directory in place of
// /etc/quorum and the local store. It returns the exit code.
func Run(m *testing.M) int {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "QUORUM_") {
			_ = os.Unsetenv(name)
		}
	}
	dir, err := os.MkdirTemp("", "quorum")
	if err == nil {
		defer os.RemoveAll(dir)
		err = os.Chmod(dir, 0o755) // some tests switch users
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	machinestores.Settings = filepath.Join(dir, "etc/quorum/quorum.yaml")
	machinestores.File = filepath.Join(dir, "etc/quorum/stores")
	machinestores.Directory = filepath.Join(dir, "locks")
	return m.Run()
}
