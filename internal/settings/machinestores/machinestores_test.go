//go:build unix

package machinestores

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The home directory comes from the user database: HOME and XDG variables differ
// between cron, sudo and a shell.
func TestLocalDirectoryDoesNotFollowTheEnvironment(t *testing.T) {
	want, err := Expand(Local)
	if err != nil {
		t.Skipf("this user has no home directory: %v", err)
	}
	for _, home := range []string{t.TempDir(), ""} {
		t.Setenv("HOME", home)
		t.Setenv("XDG_STATE_HOME", home)
		if got, err := Expand(Local); got != want || err != nil {
			t.Errorf("with HOME=%q, Expand = %q, %v; want %q", home, got, err, want)
		}
		if os.Getenv("HOME") != home {
			t.Error("HOME was changed")
		}
	}
}

// TestOversizedFileIsRejectedImmediately reads a device that never ends.
func TestOversizedFileIsRejectedImmediately(t *testing.T) {
	if _, err := os.Stat("/dev/zero"); err != nil {
		t.Skip(err)
	}
	if _, err := Read("/dev/zero"); err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Errorf("%v", err)
	}
}

func TestStoresFileInLatin1IsRejected(t *testing.T) {
	path := filepath.Join(t.TempDir(), "stores")
	if err := os.WriteFile(path, []byte("# zürich\r\nredis://a?prefix=z\xfcrich\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if dsns, err := Read(path); err == nil || !strings.Contains(err.Error(), "line 2: the text is not valid UTF-8") {
		t.Errorf("got %q, %v", dsns, err)
	}
}
