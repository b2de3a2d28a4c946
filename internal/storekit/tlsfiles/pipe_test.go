//go:build linux || darwin

package tlsfiles_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// pipe returns a named pipe that delivers a file's contents once. Opening it again blocks.
func pipe(t *testing.T, source string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "pipe")
	text, err := os.ReadFile(source)
	if err == nil {
		err = syscall.Mkfifo(path, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = os.WriteFile(path, text, 0o600) }() // ends when the pipe is read
	return path
}

func TestNamedPipesAreReadOnlyOnce(t *testing.T) {
	c := testserver.NewCertificates(t)
	shared, err := config(t, "safe://h?ca="+pipe(t, c.CA)+"&cert="+c.Client.Cert+"&key="+pipe(t, c.Client.Key))
	if err != nil {
		t.Fatal(err)
	}
	if user, err := handshake(t, shared, "127.0.0.1", c.Server); user != "client" || err != nil {
		t.Errorf("user %q (%v), want client", user, err)
	}
}
